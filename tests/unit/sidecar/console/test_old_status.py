"""After an upgrade of the package, the client asks a sidecar of the earlier release until that is restarted."""

from carp_sidecar.console import views
from unit.fake_daemon import group_status

ADDED_AFTER_211F64C = {"version", "preemption_suspended", "provisional_s", "wrong_key", "other_owner"}


def test_the_status_of_211f64c_is_shown_like_that_of_today():
    current = group_status() | {"fence": {"wanted": "Auto", "active": "Nftables", "reason": ""}}
    old = {key: value for key, value in current.items() if key not in ADDED_AFTER_211F64C}
    old["fence"] = current["fence"] | {"active": "Gate"}

    def shown(group):
        status = {"node": "a", "groups": [group]}
        return views.status_table(status, wide=True), views.group_detail(status, group)

    assert shown(old) == shown(current)
