"""A host without the rules for egress is demoted, and drops its resets for ten minutes at most."""

import asyncio
import json
from ipaddress import ip_address
from types import SimpleNamespace

import pytest

from carp_common.egress_file import EGRESS_FILE
from carp_common.kernel import nft_encoding as nft
from carp_protocol.effects import State
from carp_sidecar.daemon import egress_wait

ADDRESS = ip_address("10.0.0.5")
TEN_MINUTES_S = 600
EXPIRING_ADDRESS = nft.element(ADDRESS.packed, lasts_ms=1000 * TEN_MINUTES_S)


class Kernel:
    """Records the transactions. ``has_rules`` says whether the detour has written its table."""

    def __init__(self):
        self.commits = []
        self.has_rules = False

    def commit(self, messages):
        self.commits.append(b"".join(messages))

    def elements(self, table, name):
        return [ADDRESS.packed] if self.has_rules else []

    def finds(self, request):
        return True

    def close(self):
        pass


@pytest.fixture
def kernel(monkeypatch):
    async def without_a_thread(function):
        return function()

    kernel = Kernel()
    monkeypatch.setattr(egress_wait, "Netfilter", lambda: kernel)
    monkeypatch.setattr(egress_wait, "read_elements", Kernel.elements)
    monkeypatch.setattr(asyncio, "to_thread", without_a_thread)
    return kernel


@pytest.fixture
async def demotions(tmp_path, kernel, virtual_time):
    """The demotions of a backup that has started without the rules."""
    demotions = {}

    def demote(name, amount):
        if amount:
            demotions[name] = amount
        else:
            del demotions[name]

    runner = SimpleNamespace(
        engine=SimpleNamespace(demotions=demotions, state=State.BACKUP),
        config=SimpleNamespace(addresses=[ADDRESS]),
        demote=demote,
    )
    (tmp_path / EGRESS_FILE).write_text(json.dumps({"addresses": [str(ADDRESS)]}))
    wait = egress_wait.EgressWait(str(tmp_path / "config.toml"), "owner", {"web": runner})
    await wait.prepare()
    wait.start(has_agent=True)
    yield demotions
    await wait.close()


async def test_resets_are_dropped_for_ten_minutes_if_the_rules_never_come(kernel, demotions):
    await asyncio.sleep(TEN_MINUTES_S + 60)
    # The kernel removes the address, so a second transaction would extend the limit.
    (transaction,) = kernel.commits
    assert EXPIRING_ADDRESS in transaction
    assert demotions == {"egress": 1}


@pytest.mark.parametrize("delay_s", [10, TEN_MINUTES_S + 60])
async def test_the_rules_end_the_silence_and_the_demotion(kernel, demotions, delay_s):
    await asyncio.sleep(delay_s)
    kernel.has_rules = True
    await asyncio.sleep(1)
    _, removal = kernel.commits
    assert ADDRESS.packed not in removal
    assert demotions == {}
