"""The scripts that users bring along, under a real systemd with the shipped unit and its drop-in."""

import json
import pwd
import sys
import sysconfig

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import KEY, VIP4
from lab.hosts.systemd import NAME, UNIT, Systemd
from lab.machines.debian_programs import unpacked

pytestmark = pytest.mark.needs("netns", "machines", "/usr/lib/systemd/systemd", "ping")

(LIFT,) = code_blocks("docs/how-to/hosts.md", "Give scripts more rights")
LIFT = LIFT.replace("/usr/share/kubecarp", str(UNIT.parent))
(ALLOW_USERS,) = code_blocks("docs/how-to/hosts.md", "Run a check as another user")
ALLOW_USERS = ALLOW_USERS.replace("/usr/share/kubecarp", str(UNIT.parent))
(MOUNT_HOOK,) = code_blocks("docs/how-to/hosts.md", "Mount a disk from a hook")
GROUP = f'[[group]]\nname = "web"\nvhid = 9\naddresses = ["{VIP4}"]\nauthentication = {{ key_file = "key" }}\n'
NGINX = "/usr/local/sbin/nginx -c /etc/kubecarp/nginx.conf"
PING = "ping -c 2 -i 0.2 10.77.0.200"


@pytest.fixture
def shell(lab, tmp_path):
    """Runs a command on a host with systemd, whose /etc/kubecarp is ``tmp_path``."""
    (tmp_path / "key").touch(0o600)
    (tmp_path / "key").write_text(KEY)
    with Systemd.with_sources(lab["a"], tmp_path) as system:
        yield lambda line: system.run("env", "PATH=/usr/local/sbin:/usr/sbin:/usr/bin", "sh", "-ec", line, timeout_s=90)


def configure(folder, *commands, hook="true", timeout="10s", period="10s", user=""):
    text = GROUP + f'advertisement_interval = "200ms"\nhook = {json.dumps(["sh", "-c", hook, "hook"])}\n'
    for number, command in enumerate(commands):
        text += f'[[group.health_checks]]\nname = "c{number}"\ntimeout = "{timeout}"\nperiod = "{period}"\n'
        text += f"exec.command = {json.dumps(['sh', '-c', command])}\n"
        text += f'exec.user = "{user}"\n' if user else ""
    (folder / "sidecar.toml").write_text(text)


def tried(shell):
    return [one["result"] for one in json.loads(shell(f"{NAME} check --try -o json || true"))["tried"]]


def wait_status(shell, text):
    wait_until(lambda: text in shell(f"{NAME} status || true"), 60, f"the status has {text!r}", 0.3)


def page(lab, port):
    return lab.client.namespace.run("curl", "-sm2", "--noproxy", "*", f"http://{VIP4}:{port}/", check=False)


@pytest.fixture
def nginx(shell, tmp_path):
    server = "server { listen 80; return 200 shop; }"
    (tmp_path / "nginx.conf").write_text(f"user www-data; pid /run/nginx.pid; events {{}} http {{ {server} }}")
    shell(f"mkdir /var/log/nginx /var/lib/nginx; cp {unpacked('nginx')}/usr/sbin/nginx /usr/local/sbin")


@pytest.mark.slow
def test_try_predicts_what_passes_in_the_service_and_the_drop_in_lifts_the_sandbox(shell, tmp_path):
    # pgrep must not find its own pattern in the arguments of a process that has started it.
    absent = "exec pgrep --session 0 --full absent-server"
    configure(tmp_path, PING, "setpriv --reuid=65534 true", absent)
    shell(f"systemctl start {NAME}")
    wait_status(shell, " 1/3 ")
    assert tried(shell) == ["Passed", "FailedInSandbox", "Failed"]
    assert "kubecarp-try" not in shell("systemctl list-units --all; ls /run/systemd/system")
    shell("test -S /run/kubecarp/control.sock")
    shell(LIFT)
    assert tried(shell) == ["Passed", "Passed", "Failed"]
    wait_status(shell, " 2/3 ")


@pytest.mark.slow
def test_a_check_runs_as_its_user_with_the_narrow_drop_in(shell, tmp_path):
    user = pwd.getpwnam("daemon")
    identity = f"{user.pw_uid} {user.pw_gid} {user.pw_dir} daemon daemon"
    is_user = f'[ "$(id -u) $(id -G) $HOME $USER $LOGNAME" = "{identity}" ] && echo yes >/dev/stderr'
    has_no_capabilities = "[ $(grep -cE '^Cap(Inh|Prm|Eff|Amb):\\s0+$' /proc/self/status) = 4 ]"
    hangs = "echo $$ >>/run/daemon/pids; exec sleep 300"
    configure(tmp_path, is_user, has_no_capabilities, hangs, timeout="2s", period="1s", user="daemon")
    shell(f"install -d -o daemon /run/daemon; systemctl start {NAME}")
    remedy = "the service may not run programs as daemon; install /usr/share/kubecarp/check-user.conf"
    wait_status(shell, remedy)
    assert remedy in shell(f"{NAME} check 2>&1")
    assert f"c0 fails: {remedy}" in shell(f"! {NAME} check --try")

    shell(ALLOW_USERS)
    wait_status(shell, " 2/3 ")
    wait_status(shell, "killed after 2 s")
    shell("! test -d /proc/$(head -n 1 /run/daemon/pids)")
    assert remedy not in shell(f"{NAME} check 2>&1")
    assert tried(shell) == ["Passed", "Passed", "Failed"]
    assert shell("stat -c %U /var/lib/kubecarp") == "root"

    shell(LIFT)  # Both drop-ins work together.
    wait_status(shell, " 2/3 ")


@pytest.fixture
def is_mounted(shell):
    """Tells whether the host sees /srv/share. Its mounts propagate, as systemd arranges outside a container."""
    shell("mount -t tmpfs none /srv; mkdir /srv/share; mount --make-rshared /")
    return lambda: bool(shell("findmnt -n /srv/share || true"))


@pytest.mark.slow
def test_the_hook_of_the_guide_mounts_a_disk_in_the_sandbox(shell, tmp_path, is_mounted):
    shell("printf '[Mount]\\nWhat=none\\nWhere=/srv/share\\nType=tmpfs\\n' >/run/systemd/system/srv-share.mount")
    configure(tmp_path, hook=MOUNT_HOOK)
    assert "forbids" not in shell(f"{NAME} check 2>&1")
    shell(f"systemctl start {NAME}")
    wait_until(is_mounted, 60, "the disk is mounted")
    shell(f"{NAME} resign web")
    wait_until(lambda: not is_mounted(), 60, "the disk is unmounted")
    # The service has a mount namespace of its own, in which a copy would keep the disk busy.
    shell(f"! grep /srv/share /proc/$(systemctl show --value -p MainPID {NAME})/mounts")


@pytest.mark.acceptance
def test_mount_needs_the_drop_in_and_a_service_without_mounts_of_its_own(shell, tmp_path, is_mounted):
    configure(tmp_path, hook='[ "$5" != MASTER ] || { mount -t tmpfs none /srv/share && touch /run/mounted; }')
    assert "runs mount, which the systemd unit forbids" in shell(f"{NAME} check 2>&1")
    shell(f"systemctl start {NAME}")
    wait_status(shell, "web: the hook for MASTER failed")

    own = f"/etc/systemd/system/{NAME}.service.d/with-own-mounts.conf"
    shell(f"mkdir -p $(dirname {own}); printf '[Service]\\nProtectSystem=yes\\n' >{own}; {LIFT}")
    wait_until(lambda: shell("ls /run/mounted || true"), 60, "the hook has mounted the disk")
    assert not is_mounted()
    assert "runs mount" in shell(f"{NAME} check 2>&1")

    shell(f"rm {own}; {LIFT}")
    wait_until(is_mounted, 60, "the disk is mounted")
    assert "runs mount" not in shell(f"{NAME} check 2>&1")


@pytest.mark.acceptance
def test_try_ends_a_command_at_its_timeout(shell, tmp_path):
    configure(tmp_path, "sleep 300; true", timeout="500ms")
    assert "also without the sandbox: killed after its `timeout` of 0.5 s" in shell(f"! {NAME} check --try")
    shell("! pgrep -x sleep")


@pytest.mark.acceptance
@pytest.mark.usefixtures("nginx")
def test_usual_commands_work_or_are_named_and_all_work_with_the_drop_in(shell, tmp_path):
    root = unpacked("iputils-arping", "lsof", "net-tools", "psmisc")
    libraries = ":".join(f"{root}/{folder}/{sysconfig.get_config_var('MULTIARCH')}" for folder in ("usr/lib", "lib"))
    paths = f"export PATH=$PATH:{root}/usr/bin:{root}/bin LD_LIBRARY_PATH={libraries}; "
    working = [PING, "ping -6 -c 1 fd77::200", "arping -c 1 -I eth0 10.77.0.200", "pidof nginx", "ps -C nginx"]
    working += ["mkfifo /run/fifo$$", "nice true", "tar cf /run/saved.tar /run/nginx.pid"]
    blocked = ["ss -lntp | grep nginx", "netstat -lntp | grep nginx", "lsof -nP -i :80", "fuser 80/tcp"]
    blocked += ["pidof /usr/local/sbin/nginx", f"{NGINX} -t", "mknod /run/null$$ c 1 3"]
    shell(f"{NGINX} >/dev/null 2>&1")
    configure(tmp_path, *(paths + command for command in working + blocked))
    assert tried(shell) == ["Passed"] * len(working) + ["FailedInSandbox"] * len(blocked)
    shell(f"{LIFT}systemctl start {NAME}")
    wait_status(shell, " 15/15 ")


@pytest.mark.acceptance
@pytest.mark.usefixtures("nginx")
def test_a_hook_that_starts_nginx_is_reported_and_works_with_the_drop_in(lab, shell, tmp_path):
    configure(tmp_path, hook=f'[ "$5" != MASTER ] || {NGINX}')
    shell(f"systemctl start {NAME}")
    wait_status(shell, "web: the hook for MASTER failed")
    shell(LIFT)
    wait_until(lambda: page(lab, 80) == "shop", 60, "nginx answers")


@pytest.mark.acceptance
def test_a_server_that_a_hook_leaves_in_the_background_survives_its_own_log(lab, shell, tmp_path):
    server = 'import http.server as h, socketserver as s; s.TCPServer(("", 8080), h.SimpleHTTPRequestHandler)'
    start = f"cd /run; printf shop >index.html; nohup {sys.executable} -c '{server}.serve_forever()' &"
    configure(tmp_path, hook=f'[ "$5" = MASTER ] || exit 0; {start}')
    shell(f"systemctl start {NAME}")
    wait_until(lambda: [page(lab, 8080) for _ in range(10)] == ["shop"] * 10, 60, "ten requests are answered")
