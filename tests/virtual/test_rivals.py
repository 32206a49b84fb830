"""A backup tells its client list of a second master."""

import pytest

from virtual.system import NoClients


@pytest.mark.slow
def test_the_client_list_learns_of_a_second_master_although_an_earlier_split_has_exhausted_the_log(world, monkeypatch):
    heard_of = []
    monkeypatch.setattr(NoClients, "review", lambda _self, _name, heard="": heard_of.append(heard))
    a, b, c = world.start_group(3, advertisement_interval="1s")
    pair = {a.port(), b.port()}
    for _ in range(4):
        heard_of.clear()
        world.lan.drops = lambda _frame, sender, receiver: {sender, receiver} == pair
        world.until(lambda: world.masters() == "ab")
        world.run(0.01)
        assert c.group()["master"]["source"] in heard_of
        world.run(8)
        world.lan.drops = lambda *_: False
        world.run(2)
