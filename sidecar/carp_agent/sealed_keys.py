"""The keys that the operator has encrypted for this node, and the key pair that they were encrypted with."""

__all__ = ["KeyChain"]

import json
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from carp_agent.carpnode import CarpNode
from carp_agent.document import KeyName
from carp_common.sealed_keys import sealing_context

_LIMIT_S = 20.0
"""The program needs 0.1 s, and more on a busy node."""
_INTERPRETER = "/proc/self/exe"
"""The one that runs now. The user of the agent may lack the right to look up its path."""


class KeyChain:
    """Keeps the decrypted keys in memory only. The private key is in the file ``path``, which only the agent can read."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.public_key = ""
        """Base64; empty until ``open_untrusted`` has worked once."""
        self._sealed = ""
        self._keys: Mapping[KeyName, str] = {}

    def open_untrusted(self, node: CarpNode) -> Mapping[KeyName, str]:
        """The keys that the operator has sent. Raises OSError if the key pair cannot be used."""
        keys = node.spec.get("keys")
        sealed = keys.get("sealed") if isinstance(keys, dict) else None
        sealed = sealed if isinstance(sealed, str) else ""
        if sealed != self._sealed or not self.public_key:
            answer = self._run({"context": sealing_context(node.name).decode(), "sealed": sealed})
            self.public_key, self._sealed = answer["public_key"], sealed
            self._keys = {(owner, name): key for owner, name, key in answer["keys"]}
        return self._keys

    def forget(self) -> None:
        """Decrypt the keys again when they are needed next."""
        self._sealed, self._keys = "", {}

    def _run(self, question: Mapping[str, str]) -> dict[str, Any]:
        """Raises OSError."""
        if not self._path.parent.is_dir():
            raise FileNotFoundError(f"{self._path.parent} does not exist; the sidecar makes it when it starts")
        argv = [sys.executable, "-m", "carp_agent.key_program", str(self._path)]
        try:
            done = subprocess.run(
                argv, executable=_INTERPRETER, input=json.dumps(question), capture_output=True, text=True, timeout=_LIMIT_S, check=True
            )
        except subprocess.CalledProcessError as error:
            raise OSError(error.stderr.strip().rpartition("\n")[2]) from None  # not the input, which is in the text of the other exceptions
        except subprocess.TimeoutExpired:
            raise OSError(f"the keys were not decrypted within {_LIMIT_S:g} s") from None
        answer: dict[str, Any] = json.loads(done.stdout)
        return answer
