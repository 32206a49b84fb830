"""Clients of the ClusterIP `kubernetes`. ``lab.traffic.api_clients`` runs this program in a pod on each node.

Each line of the log is one result, with the name of the client and two times. A request has the times at which it
began and was answered, and a watch those at which a value was written and delivered. The second time is `inf` after a
failure. All hosts of the lab share one monotonic clock.
"""

import contextlib
import http.client
import json
import math
import os
import ssl
import subprocess
import sys
import threading
import time
from pathlib import Path

ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
REQUEST_EVERY_S = 0.25
TIMEOUT_S = 3.0
WATCHES = 3
"""With several watches in each pod, some are likely to use the API server that will die."""


def report(log, client, began, ended):
    os.write(log, f"{client} {began:.3f} {ended:.3f}\n".encode())


def request(log, context):
    """Read the ConfigMap on a new connection."""
    began = time.monotonic()
    headers = {"Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}"}
    connection = http.client.HTTPSConnection(os.environ["KUBERNETES_SERVICE_HOST"], timeout=TIMEOUT_S, context=context)
    answered = math.inf
    with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
        connection.request("GET", f"{CONFIG_MAPS}/clock", headers=headers)
        if connection.getresponse().status == http.client.OK:
            answered = time.monotonic()
    report(log, "request", began, answered)


def watch(log, client):
    """Watch the ConfigMap with kubectl, and start again when the watch ends."""
    command = ["/kubectl", "get", "--raw", f"{CONFIG_MAPS}?watch=1&resourceVersion=0&fieldSelector=metadata.name=clock"]
    while True:
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as kubectl:
            for line in kubectl.stdout:
                with contextlib.suppress(ValueError, KeyError):
                    written = float(json.loads(line)["object"]["data"]["now"])
                    report(log, client, written, time.monotonic())
        time.sleep(0.2)


def main():
    log = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    context = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
    for number in range(WATCHES):
        threading.Thread(target=watch, args=(log, f"watch-{number}"), daemon=True).start()
    while True:
        threading.Thread(target=request, args=(log, context), daemon=True).start()
        time.sleep(REQUEST_EVERY_S)


if __name__ == "__main__":
    main()
