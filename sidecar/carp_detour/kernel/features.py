"""Finds out which optional parts of nftables this kernel has.

The kernel refuses a whole transaction with one error number, whichever part it lacks. So we try
each part alone, in a table that the same transaction removes again. A message then names only what
is really missing.
"""

__all__ = ["Feature", "Features"]

import time
from enum import Enum, auto

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_detour.kernel import ip_rules as ip

_TRY_AGAIN_S = 30.0
"""A user may install a module meanwhile.

But for each trial that fails, the kernel starts modprobe.
"""


class Feature(Enum):
    DUP = auto()
    TEE = auto()
    FIB = auto()
    HASH = auto()
    REJECT = auto()


class Features:
    """Those of one IP version. ``size`` is that of its addresses."""

    def __init__(self, netfilter: Netfilter, size: int) -> None:
        self._netfilter = netfilter
        self._size = size
        self._table = nft.Table(ip.VERSIONS[size].family, "kubecarp-trial")
        self._found = set[Feature]()
        self._missing_until: dict[Feature, float] = {}

    def copier(self) -> ip.Copier:
        """How the rules can copy a packet. Raises OSError if they cannot."""
        if Feature.TEE not in self._found and self._has(Feature.DUP):
            return ip.Copier.DUP
        if self._has(Feature.TEE):
            return ip.Copier.TEE
        raise OSError("it cannot copy packets")

    def explain(self, error: OSError, *needed: Feature) -> str:
        """Why the kernel has refused rules that need these features.

        Where ``DUP`` is needed, ``TEE`` does as well.
        """
        refusal = f"the kernel refuses the rules ({error.strerror or error})"
        try:
            missing = [feature for feature in needed if not self._has(feature)]
            if Feature.DUP in missing and self._has(Feature.TEE):
                missing.remove(Feature.DUP)
        except OSError:
            # The trials fail for another reason, such as a missing capability, so no option would
            # help.
            return refusal
        if not missing:
            return refusal
        return f"{refusal}; use a kernel that has {' and '.join(map(self._options, missing))}"

    def _has(self, feature: Feature) -> bool:
        """Raises OSError if that is not known."""
        if feature in self._found:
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
                    table.rule("trial", self._sample(feature)),
                    *table.remove(),
                ]
            )
        except FileNotFoundError:
            self._missing_until[feature] = now + _TRY_AGAIN_S
            return False
        self._found.add(feature)
        return True

    def _sample(self, feature: Feature) -> bytes:
        """A rule that needs the feature and no other one. No packet ever meets it."""
        any_gateway = bytes([1]) * self._size
        samples = {
            Feature.DUP: ip.copy_to(any_gateway, ip.Copier.DUP),
            Feature.TEE: ip.copy_to(any_gateway, ip.Copier.TEE),
            Feature.FIB: ip.is_local(),
            Feature.HASH: ip.constant(any_gateway) + ip.hashed(self._size, modulus=2, seed=0),
            Feature.REJECT: ip.RESET,
        }
        return samples[feature]

    def _options(self, feature: Feature) -> str:
        """The names in the configuration of the kernel.

        Those of modules would mislead where the kernel was built without them.
        """
        version = "IPV4" if self._size == 4 else "IPV6"
        options = {
            Feature.DUP: (
                f"CONFIG_NFT_DUP_{version} (or CONFIG_NFT_COMPAT with "
                "CONFIG_NETFILTER_XT_TARGET_TEE)"
            ),
            Feature.TEE: "CONFIG_NFT_COMPAT with CONFIG_NETFILTER_XT_TARGET_TEE",
            Feature.FIB: f"CONFIG_NFT_FIB_{version}",
            Feature.HASH: "CONFIG_NFT_HASH",
            Feature.REJECT: "CONFIG_NFT_REJECT",
        }
        return options[feature]
