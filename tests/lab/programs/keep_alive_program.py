"""Clients of urllib3 that keep their connections to a web server. ``lab.traffic.keep_alive`` runs this program.

Each line of the output is one request: the number of the client, when the request ended, and the node that answered, if
one did.
"""

import argparse
import os
import threading
import time

import urllib3


def ask_for_ever(number, options):
    """Retries are left at the defaults of the library, which repeats a request three times without a pause."""
    time.sleep(options.pause * number / options.clients)
    pool = urllib3.HTTPConnectionPool(options.address, 80, timeout=options.timeout)
    while True:
        try:
            node = pool.request("GET", "/").data.decode()
        except urllib3.exceptions.HTTPError:
            node = ""
        os.write(1, f"{number} {time.monotonic()} {node}\n".encode())
        time.sleep(options.pause)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address")
    parser.add_argument("--clients", type=int, required=True)
    parser.add_argument("--pause", type=float, required=True, help="seconds between two requests of a client")
    parser.add_argument("--timeout", type=float, required=True, help="seconds for a connection, and for an answer")
    options = parser.parse_args()
    for number in range(options.clients):
        threading.Thread(target=ask_for_ever, args=(number, options)).start()


if __name__ == "__main__":
    main()
