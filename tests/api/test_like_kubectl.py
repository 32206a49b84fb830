"""The plugin reaches the same server as real kubectl, with the same credentials and TLS settings, or both fail."""

import base64
import json
import os
import select
import shutil
import socket
import ssl
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from carp_sidecar.demo.real.namespace import Namespace
from lab.hosts.namespace import wait_until
from lab.kube.pki import Authority
from lab.kube.plugin import PLUGIN
from tools.programs import find

pytestmark = pytest.mark.needs("kubectl", "netns")

NODE = "/api/v1/nodes/node-1"
WRITE = ("maintenance", "node-1", "on", "--no-wait")
STAGING, PRODUCTION, PLAIN, PROXY, CLOSED = 6001, 6002, 6003, 6004, 6005
"""Ports in the network namespace of the test."""
LATE_S = 7
"""Longer than the plugin waits for a silent server."""
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"


def url(port):
    return f"https://127.0.0.1:{port}"


class Recorder(BaseHTTPRequestHandler):
    """Notes who asks for what. As a proxy, it also answers in place of the server."""

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path = self.path.partition("?")[0]
        is_tls = isinstance(self.connection, ssl.SSLSocket)
        headers = [(name.lower(), value) for name, value in self.headers.items()]
        # The plugin first asks whether the server is there.
        (self.server.site.probes if path.endswith("/livez") else self.server.site.requests).append(
            {
                "method": self.command,
                "port": self.connection.getsockname()[1],
                "path": path,
                "headers": sorted(one for one in headers if one[0].startswith(("author", "impersonate", "host"))),
                "certificate": is_tls and (self.connection.getpeercert() or {}).get("subject"),
                "server name": getattr(self.connection, "requested_name", None),
            }
        )
        if path.endswith("/slow"):
            self.rfile.read(1)  # Returns when the client gives up.
            return
        if path.endswith("/late"):
            time.sleep(LATE_S)
        body = json.dumps({"metadata": {"name": "node-1"}, "items": []}).encode()
        self.send_response(401 if self.headers["Authorization"] == "Bearer expired" else 200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_PATCH = do_GET  # noqa: N815

    def log_message(self, *_):
        pass


class Site:
    """A user's computer with its files, and the servers that it can reach."""

    def __init__(self, home, namespace):
        self.home, self.namespace = home, namespace
        self.requests, self.probes, self.servers, self.wrapper = [], [], [], []
        self.authority = Authority(home)
        self.authority.issue("alice", "alice")
        self.authority.issue("bob", "bob")
        for folder in ("other", "tmp", ".kube"):
            (home / folder).mkdir()
        Authority(home / "other")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(*self.authority.issue("api", "api", hosts=["127.0.0.1", "api.example.org"]))
        tls.load_verify_locations(self.authority.certificate)
        tls.verify_mode = ssl.CERT_OPTIONAL
        tls.sni_callback = lambda connection, name, _: setattr(connection, "requested_name", name)
        for port in (STAGING, PRODUCTION, PLAIN, PROXY):
            server = namespace.call(lambda port=port: ThreadingHTTPServer(("127.0.0.1", port), Recorder))
            server.site = self
            if port in {STAGING, PRODUCTION}:
                server.socket = tls.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
            self.servers.append(server)
        self.environment = {"HOME": home, "TMPDIR": home / "tmp", "PATH": f"{find('kubectl').parent}:{os.defpath}"}
        self.write("staging", STAGING)
        self.write("production", PRODUCTION)

    def write(self, name, port, file=None, cluster=None, user=None, current=None):
        cluster = {"server": url(port), "certificate-authority": str(self.authority.certificate)} | (cluster or {})
        document = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": name if current is None else current,
            "contexts": [{"name": name, "context": {"cluster": name, "user": name, "namespace": "shop"}}],
            "clusters": [{"name": name, "cluster": {key: value for key, value in cluster.items() if value}}],
            "users": [{"name": name, "user": user or {"token": name}}],
        }
        (self.home / (file or name)).write_text(json.dumps(document))

    def enter_pod_of_production(self):
        self.environment |= {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": PRODUCTION}
        mount = f"mount -t tmpfs none /run; mkdir -p {ACCOUNT}; printf pod >{ACCOUNT}/token; cp ca.crt {ACCOUNT}"
        self.wrapper = ["unshare", "--mount", "sh", "-ec", f'{mount}; exec "$@"', "sh"]

    def command(self, *argv):
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        return self.namespace.command(["env", "-C", str(self.home), *self.wrapper, "env", "-i", *variables, *argv])

    def run(self, *argv):
        self.requests.clear()
        self.probes.clear()
        return subprocess.run(
            self.command(*argv), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False
        )

    def compare(self, *options, port):
        """Both programs must reach ``port`` in the same way. With None, both must fail and send nothing."""
        theirs = self.run("kubectl", *options, "get", "--raw", NODE)
        expected = [one for one in self.requests if one["path"].endswith(NODE)]
        assert (theirs.returncode == 0, [one["port"] for one in expected]) == (bool(port), [port] if port else [])
        ours = self.run(PLUGIN, *options, *WRITE)
        assert ours.returncode == (0 if port else 1), ours.stderr
        assert "Traceback" not in ours.stderr
        assert "a bug" not in ours.stderr
        if port:
            assert [self.requests[0], self.requests[-1]] == [expected[0], expected[0] | {"method": "PATCH"}]
            assert self.probes == [expected[0] | {"path": expected[0]["path"].replace(NODE, "/livez")}]
        else:
            assert not self.requests + self.probes
        assert not list((self.home / "tmp").iterdir())
        return ours


@pytest.fixture
def site(tmp_path_factory):
    namespace = Namespace("laptop")
    made = Site(tmp_path_factory.mktemp("home"), namespace)
    yield made
    for server in made.servers:
        server.shutdown()
        server.server_close()
    namespace.close()


@pytest.mark.parametrize(
    "options, port",
    [
        ("", STAGING),
        ("--context production", PRODUCTION),
        ("--context production --context=", STAGING),
        ("--context=nowhere", None),
        ("--kubeconfig production", PRODUCTION),
        ("--kubeconfig missing", None),
        ("--cluster=production", PRODUCTION),
        ("--cluster=nowhere", None),
        ("--user=production", STAGING),
        ("--user=nobody", None),
        (f"-s {url(PRODUCTION)}", PRODUCTION),
        (f"-s 127.0.0.1:{PRODUCTION}", None),
        (f"--server=http://127.0.0.1:{PLAIN}", PLAIN),
        ("--as=viewer --as-group=a --as-group=b --as-uid=7", STAGING),
        ("--client-certificate=bob.crt --client-key=bob.key", STAGING),
        ("--certificate-authority=other/ca.crt", None),
        ("--tls-server-name=api.example.org", STAGING),
        ("--tls-server-name=wrong.example.org", None),
        ("--tls-server-name=wrong.example.org --insecure-skip-tls-verify", STAGING),
        ("--tls-server-name=wrong.example.org --insecure-skip-tls-verify=true", STAGING),
        ("--tls-server-name=wrong.example.org --insecure-skip-tls-verify --insecure-skip-tls-verify=false", None),
        ("--request-timeout=1m30s", STAGING),
        ("--request-timeout=0", STAGING),
    ],
)
def test_options_with_two_kubeconfigs(site, options, port):
    site.environment["KUBECONFIG"] = "staging:missing:production"
    site.compare(*options.split(), port=port)


def login(script):
    plugin = {"apiVersion": "client.authentication.k8s.io/v1", "interactiveMode": "Never", "command": "sh"}
    return {"exec": plugin | {"args": ["-c", script]}}


CREDENTIAL = json.dumps(
    {"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": {"token": "fresh"}}
)
KUBECONFIGS = {
    "impersonation": ({}, {"token": "x", "as": "viewer", "as-groups": ["a"], "as-user-extra": {"b": ["c"]}}, STAGING),
    "relative certificate": ({}, {"client-certificate": "../alice.crt", "client-key": "../alice.key"}, STAGING),
    "relative token file": ({}, {"tokenFile": "token"}, STAGING),
    "token and token file": ({}, {"token": "old", "tokenFile": "token"}, STAGING),
    "password": ({}, {"username": "alice", "password": "x"}, STAGING),
    "credential plugin": ({}, login(f"echo '{CREDENTIAL}'"), STAGING),
    "failing credential plugin": ({}, login("exit 1"), None),
    "unknown provider": ({}, {"auth-provider": {"name": "unknown"}}, None),
    "other CA": ({"certificate-authority": "../other/ca.crt"}, None, None),
    "no CA": ({"certificate-authority": None}, None, None),
    "insecure": ({"certificate-authority": None, "insecure-skip-tls-verify": True}, None, STAGING),
    "insecure with a CA": ({"insecure-skip-tls-verify": True}, None, None),
    "server name": ({"tls-server-name": "api.example.org"}, None, STAGING),
    "proxy": ({"server": "http://api.example.org", "proxy-url": f"http://127.0.0.1:{PROXY}"}, None, PROXY),
}


@pytest.mark.parametrize("cluster, user, port", KUBECONFIGS.values(), ids=KUBECONFIGS)
def test_fields_of_the_default_kubeconfig(site, cluster, user, port):
    (site.home / ".kube/token").write_text("from-file\n")
    site.write("staging", STAGING, ".kube/config", cluster, user)
    site.compare(port=port)


def test_an_option_replaces_the_embedded_ca(site):
    other = base64.b64encode((site.home / "other/ca.crt").read_bytes()).decode()
    site.write("staging", STAGING, ".kube/config", {"certificate-authority": None, "certificate-authority-data": other})
    site.compare(port=None)
    site.compare("--certificate-authority=ca.crt", port=STAGING)


def test_a_file_without_a_current_context_leaves_the_choice_to_the_next(site):
    site.write("staging", STAGING, current="")
    site.environment["KUBECONFIG"] = "staging:production"
    site.compare(port=PRODUCTION)


def test_the_proxy_of_the_environment_counts_only_where_it_does_for_kubectl(site):
    site.environment |= {"KUBECONFIG": "staging"} | dict.fromkeys(
        ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"), f"http://127.0.0.1:{PROXY}"
    )
    site.compare(port=STAGING)
    site.compare("--server=http://api.example.org", port=PROXY)


def test_the_path_of_the_server_is_kept(site):
    """`kubectl get --raw` drops it, unlike kubectl's other commands."""
    site.write("staging", STAGING, ".kube/config", {"server": f"{url(STAGING)}/k8s/clusters/one"})
    site.run("kubectl", "version")
    assert {one["path"] for one in site.requests} == {"/k8s/clusters/one/version"}
    site.run(PLUGIN, *WRITE)
    assert site.requests[-1]["path"] == f"/k8s/clusters/one{NODE}"


def test_in_a_pod_a_kubeconfig_comes_before_the_service_account(site):
    site.enter_pod_of_production()
    assert site.compare(port=PRODUCTION).stderr == f"using {url(PRODUCTION)}\n"
    site.write("staging", STAGING, ".kube/config")
    site.compare(port=STAGING)


def test_without_kubectl_only_a_pod_without_a_kubeconfig_is_served(site):
    def is_refused(*options):
        done = site.run(PLUGIN, *options, *WRITE)
        return (done.returncode, site.requests) == (1, []) and "kubectl is not in the PATH" in done.stderr

    site.environment["PATH"] = site.home
    assert is_refused()
    site.enter_pod_of_production()
    assert site.run(PLUGIN, *WRITE).returncode == 0
    assert ("authorization", "bearer pod") in [(name, value.lower()) for name, value in site.requests[-1]["headers"]]
    assert is_refused("--as=viewer")
    site.write("staging", STAGING, ".kube/config")
    assert is_refused()


def test_a_write_names_its_context_and_a_suggested_command_reaches_the_same_cluster(site):
    site.environment["KUBECONFIG"] = "staging:production"
    site.environment["PATH"] += f":{Path(PLUGIN).parent}"
    assert site.run("kubectl", "carp", "maintenance").stderr == ""
    done = site.run("kubectl", "carp", *WRITE, "--context", "production", "--as", "Jo Doe")
    assert done.stderr == f"using context production at {url(PRODUCTION)}\n"
    written = site.requests[-1]
    site.run("sh", "-c", done.stdout.split("`")[1])
    assert site.requests[-1] == written


@pytest.mark.parametrize("options", [(), ("--kubeconfig=missing",), ("--kubeconfig=ca.crt",)])
def test_a_missing_or_broken_kubeconfig_is_one_message(site, options):
    done = site.run(PLUGIN, "status", *options)
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (1, "", 1)
    assert done.stderr.startswith("kubectl carp: no cluster to talk to: ")


@pytest.mark.parametrize("option", ["--token=x", "--username=x", "--certificate-authority=missing"])
def test_an_option_that_the_plugin_cannot_obey_is_refused(site, option):
    assert (site.run(PLUGIN, "--kubeconfig=staging", option, *WRITE).returncode, site.requests) == (2, [])


def test_an_unreachable_server_is_one_message(site):
    done = site.run(PLUGIN, "status", "--kubeconfig=staging", f"--server={url(CLOSED)}")
    assert done.returncode == 1
    assert done.stderr == (
        f"kubectl carp: the API server {url(CLOSED)} cannot be reached: connection refused\n"
        "Failover goes on without the API. If kubecarp serves that address, add\n"
        "`--server https://NODE:6443` with a node's own address, and see\n"
        "docs/how-to/troubleshooting.md#kubectl-does-not-reach-the-api\n"
    )


def test_the_request_timeout_ends_a_request(site):
    command = site.command(PLUGIN, "maintenance", "slow", "--kubeconfig=staging", "--request-timeout=1")
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as plugin:
        # On a busy machine, the start of the plugin and of kubectl takes longer than the request.
        wait_until(lambda: site.requests, 60, "the plugin has sent a request")
        began = time.monotonic()
        _, errors = plugin.communicate(timeout=60)
    assert (plugin.returncode, "cannot be reached" in errors) == (1, True)
    assert time.monotonic() - began < 25


def test_the_user_sees_the_prompt_of_a_credential_plugin(site):
    site.write("staging", STAGING, ".kube/config", user=login(f"printf 'Code: ' >&2; echo '{CREDENTIAL}'"))
    assert site.run(PLUGIN, "maintenance").stderr == "Code: "


@pytest.mark.parametrize("is_script", [False, True], ids=["kubectl", "a script that starts kubectl"])
def test_the_proxy_is_private_and_ends_with_a_killed_plugin(site, is_script):
    if is_script:
        script = site.home / "other/kubectl"
        script.write_text(f'#!/bin/sh\nPATH={site.environment["PATH"]}\nkubectl "$@"\nexit $?\n')
        script.chmod(0o755)
        site.environment["PATH"] = f"{script.parent}:{site.environment['PATH']}"
    with subprocess.Popen(site.command(PLUGIN, "maintenance", "slow", "--kubeconfig=staging")) as plugin:
        try:
            wait_until(lambda: site.requests, 30, "the plugin has sent a request")
            [folder] = (site.home / "tmp").iterdir()
            assert folder.stat().st_mode & 0o777 == 0o700
            client = socket.socket(socket.AF_UNIX)
            client.settimeout(5)
            client.connect(str(folder / "api"))
        finally:
            plugin.kill()
    with client:
        assert client.recv(1) == b""
    wait_until(lambda: not folder.exists(), 10, "the socket is removed")


MISSING_LOGIN = {"exec": login("")["exec"] | {"command": "kubelogin-x", "installHint": "Ask the help desk."}}


@pytest.mark.parametrize(
    "user, theirs, ours",
    [
        ({"token": ""}, ["Please enter Username"], ["you are not logged in", "no credentials for context staging"]),
        ({"token": "expired"}, ["must be logged in to the server"], None),
        (MISSING_LOGIN, ["executable kubelogin-x not found", "Ask the help desk."], None),
        (login("echo 'no such realm' >&2; exit 3"), ["no such realm", "executable sh failed with exit code 3"], None),
    ],
    ids=["logged out", "expired", "no credential plugin", "failing credential plugin"],
)
def test_a_login_problem_is_named_as_kubectl_names_it(site, user, theirs, ours):
    site.write("staging", STAGING, ".kube/config", user=user)
    kubectl, plugin = site.run("kubectl", "get", "--raw", NODE), site.run(PLUGIN, "status")
    assert all(text in kubectl.stdout + kubectl.stderr for text in theirs), kubectl
    assert all(plugin.stderr.count(text) == 1 for text in ours or theirs), plugin.stderr
    assert (plugin.returncode, "cannot be reached" in plugin.stderr) == (1, False)


def test_a_credential_plugin_gets_a_terminal_if_the_user_has_one(site):
    script = f"test -t 0 && test -t 2 && printf 'Code: ' >&2 && read code && test $code = 42 && echo '{CREDENTIAL}'"
    site.write("staging", STAGING, ".kube/config", user={"exec": login(script)["exec"] | {"interactiveMode": "Always"}})
    screen, terminal = os.openpty()
    with open(screen, "r+b", buffering=0) as user, open(terminal) as _:
        user.write(b"42\n")
        done = subprocess.run(site.command(PLUGIN, *WRITE), stdin=terminal, stderr=terminal, timeout=60, check=False)
        assert (done.returncode, b"Code: " in user.read(4096)) == (0, True)


@pytest.mark.parametrize("user", [None, login(f"echo '{CREDENTIAL}'")], ids=["token", "credential plugin"])
def test_a_silent_server_is_given_up_within_10_s(site, user):
    """Its kernel accepts the connection, so the test knows when the waiting begins."""
    site.write("staging", CLOSED, ".kube/config", user=user)
    with (
        site.namespace.call(lambda: socket.create_server(("127.0.0.1", CLOSED))) as server,
        subprocess.Popen(site.command(PLUGIN, "status"), stderr=subprocess.PIPE, text=True) as plugin,
    ):
        assert select.select([server], [], [], 60)[0]
        began = time.monotonic()
        _, errors = plugin.communicate(timeout=60)
    assert time.monotonic() - began < 10
    assert errors.startswith(f"kubectl carp: the API server {url(CLOSED)} cannot be reached: no answer within 6 s")


def test_a_slow_login_and_a_slow_response_are_not_silence(site):
    site.write("staging", STAGING, ".kube/config", user=login(f"sleep {LATE_S}; echo '{CREDENTIAL}'"))
    done = site.run(PLUGIN, "maintenance", "late")
    assert (done.returncode, site.requests[0]["path"]) == (0, "/api/v1/nodes/late"), done.stderr


def test_the_defaults_of_a_kuberc_do_not_change_what_the_plugin_asks_of_kubectl(site):
    defaults = {
        "proxy": {"port": "8080", "api-prefix": "/k8s/", "reject-methods": "PATCH", "accept-hosts": "^laptop$"},
        "config view": {"minify": "true", "output": "yaml"},
    }
    preference = {"apiVersion": "kubectl.config.k8s.io/v1beta1", "kind": "Preference"}
    preference["defaults"] = [
        {"command": command, "options": [{"name": name, "default": value} for name, value in options.items()]}
        for command, options in defaults.items()
    ]
    (site.home / ".kube/kuberc").write_text(json.dumps(preference))
    site.environment["KUBECONFIG"] = "staging:production"
    assert "production" not in site.run("kubectl", "config", "view").stdout, "kubectl obeys the file"
    site.compare("--context=production", port=PRODUCTION)


def test_the_kubectl_that_names_itself_comes_before_that_of_the_path(site):
    (site.home / "other/kubectl").symlink_to(shutil.which("false"))
    site.environment |= {"PATH": site.home / "other", "KUBECTL_PATH": find("kubectl")}
    assert site.run(PLUGIN, "--kubeconfig=staging", *WRITE).returncode == 0


def test_a_program_that_is_kubectl_only_under_that_name_is_not_called_by_its_own(site):
    (site.home / "other/k3s").symlink_to(shutil.which("false"))
    site.environment["KUBECTL_PATH"] = site.home / "other/k3s"
    assert site.run(PLUGIN, "--kubeconfig=staging", *WRITE).returncode == 0


def test_the_log_of_a_credential_plugin_is_shown(site):
    line = "E0110 08:00:00.000000    1234 login.go:42] your session has expired"
    site.write("staging", STAGING, ".kube/config", user=login(f"echo '{line}' >&2; exit 1"))
    errors = site.run(PLUGIN, "status").stderr
    assert (line in errors, errors.count(".go:")) == (True, errors.count(line))
