"""The credentials and the proxy of a client inside a pod."""

import os

import pytest

from carp_operator.kube import configuration
from carp_operator.kube.api import Api, ApiError


@pytest.fixture
def token(tmp_path, monkeypatch):
    monkeypatch.setattr(configuration, "SERVICE_ACCOUNT", tmp_path)
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "443")
    (tmp_path / "token").write_text("first")
    return tmp_path / "token"


def test_a_renewed_token_is_used_at_once(token):
    found = Api().configuration
    assert (found.host, found.authorization()) == ("https://10.96.0.1:443", "Bearer first")
    assert (found.verify_ssl, found.ssl_ca_cert) == (True, str(token.with_name("ca.crt")))
    token.write_text("second\n")
    assert found.authorization() == "Bearer second"


def test_a_token_that_has_vanished_fails_the_request_before_it_is_sent(token):
    api = Api()
    token.unlink()
    with pytest.raises(ApiError, match="No such file"):
        api.get("/version")


@pytest.mark.usefixtures("token")
def test_an_ipv6_address_gets_brackets(monkeypatch):
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "fd00::1")
    assert Api().server == "https://[fd00::1]:443"


@pytest.mark.usefixtures("token")
@pytest.mark.parametrize("no_proxy, is_used", [("", True), ("10.0.0.0/16", True), (".svc,10.96.0.0/12", False)])
def test_the_proxy_of_the_environment_is_used_unless_a_network_is_exempt(monkeypatch, no_proxy, is_used):
    monkeypatch.setenv("HTTPS_PROXY", "http://proxy.invalid:3128")
    monkeypatch.setenv("NO_PROXY", no_proxy)
    assert Api().configuration.proxy == ("http://proxy.invalid:3128" if is_used else None)
