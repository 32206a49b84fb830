"""Loads the kubeconfig of an operator that runs outside a pod. The plugin leaves that to kubectl.

The ``kubernetes`` package would decode them in the encoding of the locale. Our reader treats them
like every other file that a user provides, with the same limits and error messages.
"""

# mypy: allow-untyped-calls

from kubernetes.client import Configuration
from kubernetes.config import kube_config
from kubernetes.config.config_exception import ConfigException

from carp_operator.user_yaml import read_yaml
from carp_protocol.errors import ConfigError, Problem

_LISTS = ("clusters", "contexts", "users")


def load_kubeconfig(paths: str | None, configuration: Configuration) -> None:
    """Fill in ``configuration`` from kubeconfig files. Raises ConfigError or OSError.

    ``paths`` is a list as in $KUBECONFIG. Without it, the default location is used.
    """
    paths = paths or kube_config.KUBE_CONFIG_DEFAULT_LOCATION
    warnings: list[Problem] = []
    try:
        files = _Merger(paths, warnings)
        if files.config is None:
            raise ConfigException("there is no kubeconfig")
        loader = kube_config.KubeConfigLoader(
            files.config, config_base_path=None, config_persister=files.save_changes
        )
        loader.load_and_set(configuration)
    except ConfigException as error:
        raise ConfigError([*warnings, Problem(paths, str(error))]) from error
    except (AttributeError, LookupError, TypeError, ValueError) as error:
        # The kubernetes package does not check the types of fields.
        message = "is not a valid kubeconfig; check it with `kubectl config view`"
        raise ConfigError([*warnings, Problem(paths, message)]) from error


class _Merger(kube_config.KubeConfigMerger):
    """Replaces only the reading of a file. The base class finds files and saves renewed tokens."""

    def __init__(self, paths: str, warnings: list[Problem]) -> None:
        self._warnings = warnings
        super().__init__(paths)

    def load_config(self, path: str) -> None:
        documents, warnings = read_yaml(path)
        self._warnings += warnings
        [document] = documents or [{}]
        self.config_files[path] = document
        self.config_merged = self.config or kube_config.ConfigNode(
            path, {name: [] for name in _LISTS}, path
        )
        # As in kubectl, if several files have an entry of the same name, the first file wins.
        for name in _LISTS:
            merged = self.config.value[name]
            for entry in document.get(name) or []:
                is_known = any(earlier["name"] == entry["name"] for earlier in merged)
                if not is_known:
                    merged.append(kube_config.ConfigNode(f"{path}/{name}", entry, path))
        if document.get("current-context") and "current-context" not in self.config:
            self.config.value["current-context"] = document["current-context"]
