"""The daemon's entry point to connection draining, which owns the IO that all groups share."""

from collections.abc import Callable, Mapping

from carp_common.family import Family
from carp_common.kernel import nft_encoding as nft
from carp_sidecar.clients.draining.census import Census
from carp_sidecar.clients.draining.drain import Shared
from carp_sidecar.clients.draining.group import GroupDrainer
from carp_sidecar.clients.draining.kernel import DrainKernel
from carp_sidecar.clients.draining.passing import Wake
from carp_sidecar.clients.draining.prober import Prober
from carp_sidecar.clients.member import Drainer, ListMember
from carp_sidecar.clients.upstream import Upstream


class Draining:
    """Owns the IO that all groups share for connection draining, and creates their drainers.

    ``DrainKernel`` describes the arguments.
    """

    def __init__(
        self, tables: Mapping[Family, nft.Table], record: Callable[[tuple[bytes, ...]], None]
    ) -> None:
        self.kernel = DrainKernel(tables, record)
        self._shared = Shared(self.kernel, Census(), Prober(tables), set())

    def drainer(self, member: ListMember, upstream: Upstream, wake: Wake) -> Drainer:
        """Return the object that manages the connection draining of one group.

        The callback ``wake`` sends TCP keep-alives to the group's clients at some addresses.
        """
        return GroupDrainer(member, upstream, wake, self._shared)

    async def close(self) -> None:
        """Remove all rules and routes of draining. Call this after the groups have closed."""
        self._shared.census.close()
        self._shared.prober.close()
        await self._shared.kernel.close()
