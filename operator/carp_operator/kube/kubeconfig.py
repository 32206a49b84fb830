"""Kubeconfigs, read like every other file of a user. The kubernetes package would read them in the encoding of the locale."""

# mypy: allow-untyped-calls

__all__ = ["load_kubeconfig"]

from kubernetes.client import Configuration
from kubernetes.config import kube_config
from kubernetes.config.config_exception import ConfigException

from carp_operator.user_yaml import read_yaml
from carp_protocol.errors import ConfigError, Problem

_LISTS = ("clusters", "contexts", "users")


def load_kubeconfig(paths: str | None, context: str | None, configuration: Configuration) -> None:
    """Fill in ``configuration`` from these files, or from the usual ones. Raises ConfigError or OSError."""
    paths = paths or kube_config.KUBE_CONFIG_DEFAULT_LOCATION
    oddities: list[Problem] = []
    try:
        files = _Files(paths, oddities)
        if files.config is None:
            raise ConfigException("there is no kubeconfig")
        loader = kube_config.KubeConfigLoader(
            files.config,
            active_context=context,
            config_base_path=None,
            config_persister=files.save_changes,
        )
        loader.load_and_set(configuration)
    except ConfigException as error:
        raise ConfigError([*oddities, Problem(paths, str(error))]) from error
    except (
        AttributeError,
        LookupError,
        TypeError,
        ValueError,
    ) as error:  # The package does not check the types of fields.
        raise ConfigError(
            [
                *oddities,
                Problem(paths, "is not a valid kubeconfig; check it with `kubectl config view`"),
            ]
        ) from error


class _Files(kube_config.KubeConfigMerger):
    """The package still finds the files, and saves a token that it has renewed."""

    def __init__(self, paths: str, oddities: list[Problem]) -> None:
        self._oddities = oddities
        super().__init__(paths)

    def load_config(self, path: str) -> None:
        documents, oddities = read_yaml(path)
        self._oddities += oddities
        [document] = documents or [{}]
        self.config_files[path] = document
        self.config_merged = self.config or kube_config.ConfigNode(
            path, {name: [] for name in _LISTS}, path
        )
        # As in kubectl, the first file that has an entry of some name wins.
        for name in _LISTS:
            merged = self.config.value[name]
            for entry in document.get(name) or []:
                is_known = any(earlier["name"] == entry["name"] for earlier in merged)
                if not is_known:
                    merged.append(kube_config.ConfigNode(f"{path}/{name}", entry, path))
        if "current-context" in document:
            self.config.value["current-context"] = document["current-context"]
