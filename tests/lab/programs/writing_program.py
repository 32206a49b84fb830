"""Both ends of a database: ``serve`` confirms writes, and ``write ADDRESS`` is an application with a pool.

The server confirms each write with the time and the name of its host. The application prints these lines.
"""

import asyncio
import contextlib
import socket
import sys
import time

PORT = 5432
CONNECT_EVERY_S = 0.25
WRITE_EVERY_S = 0.1
CONNECTION_LIFE_S = 5.0


async def _confirm(reader, writer):
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while await reader.readline():
            writer.write(f"{time.time()} {socket.gethostname()}\n".encode())


async def serve():
    server = await asyncio.start_server(_confirm, port=PORT)
    await server.serve_forever()


async def _use_connection(address):
    with contextlib.suppress(OSError):
        async with asyncio.timeout(CONNECTION_LIFE_S):
            reader, writer = await asyncio.open_connection(address, PORT)
            with contextlib.closing(writer):
                writer.write(b"write\n")
                while confirmation := await reader.readline():
                    print(confirmation.decode(), end="", flush=True)
                    await asyncio.sleep(WRITE_EVERY_S)
                    writer.write(b"write\n")


async def write(address):
    async with asyncio.TaskGroup() as pool:
        while True:
            pool.create_task(_use_connection(address))
            await asyncio.sleep(CONNECT_EVERY_S)


if __name__ == "__main__":
    asyncio.run(serve() if sys.argv[1] == "serve" else write(sys.argv[2]))
