"""The type of a JSON object whose fields we do not declare, such as one of Kubernetes."""

from typing import Any

Json = dict[str, Any]
