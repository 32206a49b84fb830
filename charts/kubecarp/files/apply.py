"""Applies the CarpPools and CarpGroups of the Helm values, and deletes nothing.

Arguments: the file with the objects, and the folder with the service account's credentials.
"""
# ruff: noqa: INP001, S310, T201

import json
import os
import ssl
import sys
import time
import urllib.error
import urllib.request
from http import HTTPStatus
from pathlib import Path
from typing import Any

Json = dict[str, Any]
OBJECTS, ACCOUNT = map(Path, sys.argv[1:])
APPLY = "?fieldManager=kubecarp-values&force=true&fieldValidation=Strict"
DEADLINE = time.monotonic() + 60
"""Until then, requests are repeated, because the CRDs and our rights may be a moment old."""


def request(method: str, body: Json, query: str = "") -> Json:
    """Get or apply an object. Returns {} for a missing object, and exits after an error."""
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], os.environ["KUBERNETES_SERVICE_PORT"]
    server = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    kind, name = body["kind"], body["metadata"]["name"]
    message = urllib.request.Request(
        f"https://{server}/apis/{body['apiVersion']}/{kind.lower()}s/{name}{query}",
        data=json.dumps(body, ensure_ascii=False).encode() if method == "PATCH" else None,
        headers={
            "Authorization": f"Bearer {(ACCOUNT / 'token').read_text()}",
            "Content-Type": "application/apply-patch+yaml",
        },
        method=method,
    )
    context = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
    # From Python 3.13 on, this flag is set, and refuses the CAs of many clusters.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    while True:
        try:
            with urllib.request.urlopen(message, timeout=10, context=context) as response:
                return dict(json.load(response))
        except urllib.error.HTTPError as error:
            if method == "GET" and error.code == HTTPStatus.NOT_FOUND:
                return {}
            is_json = error.headers.get_content_type() == "application/json"
            reason = json.load(error).get("message") if is_json else error
            is_final = error.code in (HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY)
        except OSError as error:
            reason, is_final = error, False
        if is_final or time.monotonic() > DEADLINE:
            sys.exit(f"{kind} {name} of the Helm values cannot be applied: {reason}")
        time.sleep(1)


def check_keeps_addresses(body: Json, existing: Json) -> None:
    """Exit if an object that was applied by hand, or the API's group, would lose an address."""
    metadata = existing["metadata"]
    is_checked = metadata.get("annotations", {}).get("kubecarp.io/api-address-checked") == "true"
    if is_checked or existing.get("status", {}).get("apiAddressUnchecked"):
        why = "has the address of the Kubernetes API"
    elif "kubecarp.io/from-values" not in metadata.get("labels", {}):
        why = "was not created from the values"
    else:
        return
    kind, name = body["kind"], metadata["name"]
    for address in existing["spec"]["addresses"]:
        if address not in body["spec"]["addresses"]:
            sys.exit(
                f"The Helm values lack {address} of the existing {kind} {name}, which {why}. "
                f"Add it, or first remove it with `kubectl edit {kind.lower()} {name}`"
            )


def main() -> None:
    """Check all objects before the first one changes, and then apply them."""
    objects = json.loads(OBJECTS.read_text(encoding="utf-8"))
    for body in objects:
        request("PATCH", body, f"{APPLY}&dryRun=All")
        if existing := request("GET", body):
            check_keeps_addresses(body, existing)
    for body in objects:
        request("PATCH", body, APPLY)
        print(f"{body['kind']} {body['metadata']['name']} is applied")


main()
