"""Finds out which optional nftables features this kernel has.

The kernel refuses a whole transaction with one error code, whichever feature is missing. Each
feature is therefore tested alone, in a table that the same transaction removes again. An error
message can then name exactly what is missing.
"""

import errno
import time
from enum import Enum, auto

from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter

_RETEST_S = 30.0
"""How long the result "missing" is cached, because the user may install a module.

The test is not repeated more often, because the kernel runs modprobe for each failed test.
"""


class Feature(Enum):
    """The optional expressions and targets that the detour's rules use."""

    DUP = auto()
    """Copies a packet to another host."""
    TEE = auto()
    """The iptables target that does the same as ``DUP``."""
    FIB = auto()
    """Looks up an address in the routing table."""
    HASH = auto()
    REJECT = auto()
    LABELS = auto()
    """Keeps flags in a conntrack entry."""


class Features:
    """Tests and caches the features for one family."""

    def __init__(self, netfilter: Netfilter, family: Family) -> None:
        self._netfilter = netfilter
        self._family = family
        self._table = nft.Table(ip.VERSIONS[family].nft_family, "kubecarp-trial")
        self._available = set[Feature]()
        self._missing_until: dict[Feature, float] = {}

    def copier(self) -> ip.Copier:
        """Return how rules can copy a packet to another host. Raises OSError if they cannot."""
        if Feature.TEE not in self._available and self._has(Feature.DUP):
            return ip.Copier.DUP
        if self._has(Feature.TEE):
            return ip.Copier.TEE
        raise OSError("it cannot copy packets")

    def has_labels(self) -> bool:
        """Return whether rules can label conntrack entries. Raises OSError."""
        return self._has(Feature.LABELS)

    def explain(self, error: OSError, *needed: Feature) -> str:
        """Return a message that says why the kernel has refused rules that need these features.

        ``TEE`` counts as a substitute for ``DUP``.
        """
        message = f"the kernel refuses the rules ({error.strerror or error})"
        try:
            missing = [feature for feature in needed if not self._has(feature)]
            if Feature.DUP in missing and self._has(Feature.TEE):
                missing.remove(Feature.DUP)
        except OSError:
            # The tests fail for another reason, such as a missing capability, so no kernel option
            # would help.
            return message
        if not missing:
            return message
        return (
            f"{message}; use a kernel that has {' and '.join(map(self._kernel_options, missing))}"
        )

    def _has(self, feature: Feature) -> bool:
        """Return whether the kernel has the feature. Raises OSError if the test fails otherwise."""
        if feature in self._available:
            return True
        now = time.monotonic()
        if now < self._missing_until.get(feature, now):
            return False
        table = self._table
        try:
            self._netfilter.commit(
                [
                    table.create(),
                    table.chain("trial"),
                    table.rule("trial", self._test_rule(feature)),
                    *table.remove(),
                ]
            )
        except OSError as error:
            # Labels are only an option of an expression, so their absence has another code.
            if error.errno != (errno.EOPNOTSUPP if feature is Feature.LABELS else errno.ENOENT):
                raise
            self._missing_until[feature] = now + _RETEST_S
            return False
        self._available.add(feature)
        return True

    def _test_rule(self, feature: Feature) -> bytes:
        """Return a rule that needs only this feature. No packet ever reaches it."""
        any_gateway = bytes([1]) * self._family.address_bytes
        samples = {
            Feature.DUP: ip.copy_to(any_gateway, ip.Copier.DUP),
            Feature.TEE: ip.copy_to(any_gateway, ip.Copier.TEE),
            Feature.FIB: ip.is_local(),
            Feature.HASH: ip.constant(any_gateway) + ip.hashed(len(any_gateway), modulus=2, seed=0),
            Feature.REJECT: ip.RESET,
            Feature.LABELS: ip.has_label(0),
        }
        return samples[feature]

    def _kernel_options(self, feature: Feature) -> str:
        """Return the feature's options in the kernel configuration.

        Module names would mislead where the kernel was built without the modules.
        """
        version = self._family.name
        options = {
            Feature.DUP: (
                f"CONFIG_NFT_DUP_{version} (or CONFIG_NFT_COMPAT with "
                "CONFIG_NETFILTER_XT_TARGET_TEE)"
            ),
            Feature.TEE: "CONFIG_NFT_COMPAT with CONFIG_NETFILTER_XT_TARGET_TEE",
            Feature.FIB: f"CONFIG_NFT_FIB_{version}",
            Feature.HASH: "CONFIG_NFT_HASH",
            Feature.REJECT: "CONFIG_NFT_REJECT",
            Feature.LABELS: "CONFIG_NF_CONNTRACK_LABELS",
        }
        return options[feature]
