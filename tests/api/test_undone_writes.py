"""Another controller removes the operator's annotation from its Service."""

import time

import pytest

from carp_operator.api.names import LAST_ADDRESSES_ANNOTATION
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, assigned, carp_pool, service

pytestmark = [pytest.mark.acceptance, pytest.mark.needs("netns", "kubernetes"), pytest.mark.timeout(300)]


def test_the_operator_backs_off_from_an_undone_write_and_reports_it_once(agents, api):
    api.create(carp_pool())
    api.create(service())
    addresses = assigned(api)

    def is_annotated():
        return LAST_ADDRESSES_ANNOTATION in api.get(SERVICE, "web", "default")["metadata"].get("annotations", {})

    began_s = time.monotonic()
    for _ in range(3):
        api.annotate(SERVICE, "web", {LAST_ADDRESSES_ANNOTATION: None}, "default")
        wait_until(is_annotated, 60, "the operator repeats its write", 0.1)
    assert time.monotonic() - began_s >= 10
    assert [event["reason"] for event in api.list("events.k8s.io/v1/Event", "default")].count("WriteUndone") == 1
    assert assigned(api) == addresses
