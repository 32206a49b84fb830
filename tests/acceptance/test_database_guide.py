"""The guide for databases and file servers, followed on clean Debian systems with systemd and the real servers."""

import contextlib
import time

import pytest

from lab.documentation import code_blocks
from lab.hosts.sidecar import VIP4
from lab.machines import database_servers as servers
from lab.machines.database_hosts import REPLICA_VIP, START, booted_hosts, in_lab, script
from lab.machines.database_servers import KEEPALIVED_VIP, REDIS_CLI
from lab.machines.dns_hosts import write
from lab.traffic.writers import REDIS_PASSWORD, MariaDB, PostgreSQL, Redis, Writer
from tools.release import write_host_packages

pytestmark = [pytest.mark.needs("machines", "mmdebstrap", "dpkg-deb"), pytest.mark.timeout(900)]

PAGE = "docs/how-to/databases.md"
PATRONI_CHECKS, PATRONI_SWITCHOVER = code_blocks(PAGE, "PostgreSQL with Patroni")
(REPLICA_GROUP,) = code_blocks(PAGE, "Add an address for the replicas")
POSTGRESQL_SCRIPT, POSTGRESQL_CHECKS = code_blocks(PAGE, "PostgreSQL without Patroni")
(ALLOW_USERS,) = code_blocks("docs/how-to/hosts.md", "Run a check as another user")
READ_ONLY, MARIADB_SCRIPT, MARIADB_CHECKS, STOP_WRITES, PROMOTE = code_blocks(PAGE, "MariaDB with a replica")
GALERA_SCRIPT, GALERA_CHECKS, GALERA_HANDOVER = code_blocks(PAGE, "MariaDB with Galera")
REDIS_SCRIPT, REDIS_CHECKS, NEEDS_REPLICA, SENTINEL_FAILOVER = code_blocks(PAGE, "Redis with Sentinel")
PROTECT_DISK, LIST_DISK, HOOK_SCRIPT, HOOK, MOVE_FILES = code_blocks(PAGE, "NFS or Samba")
(LEAVE_VIP_MANAGER,) = code_blocks(PAGE, "Come from vip-manager")
(LEAVE_PACEMAKER,) = code_blocks(PAGE, "Come from Pacemaker")

SAVE_REDIS_SCRIPT = (
    script("redis-role", REDIS_SCRIPT)
    + f"echo {REDIS_PASSWORD} | install -m 600 /dev/stdin /etc/kubecarp/redis-password"
)
LIST_NUMBERS = {
    PostgreSQL: "psql -h 127.0.0.1 -U postgres -XAtc 'SELECT number FROM numbers'",
    MariaDB: "mariadb -NBe 'SELECT number FROM lab.numbers'",
    Redis: f"{REDIS_CLI} smembers numbers",
}
PUT_FILE = {
    "smbd": f"smbclient -N //{VIP4}/share -c 'put {{0}}'",
    "nfs-ganesha": f"nfs-cp {{0}} nfs://{VIP4}/share/{{0}}?version=4",
}
GET_FILE = {
    "smbd": f"smbclient -NE //{VIP4}/share -c 'get {{0}} -'",
    "nfs-ganesha": f"nfs-cat nfs://{VIP4}/share/{{0}}?version=4",
}


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return write_host_packages(tmp_path_factory.mktemp("dist")).debian_package


@pytest.fixture
def boot(tmp_path, package):
    """A function that boots a number of hosts with the given packages of Debian."""
    with contextlib.ExitStack() as stack:
        yield lambda count, packages: stack.enter_context(booted_hosts(tmp_path / "hosts", package, count, packages))


@contextlib.contextmanager
def writing(hosts, protocol, address=VIP4):
    """Yield a client that is served at the start and at the end of the block."""
    with Writer(hosts.lab.client, protocol, address) as writer:
        writer.wait_served()
        yield writer
        writer.wait_served()


def lost_writes(hosts, primary, protocol, writer):
    """Return the confirmed writes that the primary lacks."""
    stored = set(map(int, hosts.on(primary, LIST_NUMBERS[protocol]).split()))
    return [one for one in writer.writes if one.number not in stored]


def assert_restart_interrupts_no_write(hosts, primary, protocol):
    with writing(hosts, protocol) as writer:
        writer.errors.clear()
        began = time.monotonic()
        hosts.on(primary, "systemctl restart carp-sidecar")
        writer.wait_served(150)  # The address of a sidecar that has not come back would expire in this time.
        hosts.wait_healthy()
    assert writer.errors == []
    assert writer.longest_gap_s(began) < 1
    assert hosts.holders() == [primary]


def assert_status_notices(hosts, primary, replica, stop, start):
    """Stop the server of a replica, and start it again."""
    hosts.wait_healthy()
    hosts.on(replica, stop)
    hosts.wait_fault(replica, primary)
    assert hosts.holders() == [primary]
    hosts.on(replica, start)
    hosts.wait_healthy()


def switch_patroni(hosts, old, new):
    hosts.on(old, PATRONI_SWITCHOVER)
    servers.wait_patroni(hosts, new, "primary")
    hosts.wait_holder([new])
    servers.wait_patroni(hosts, old, "replica")


def test_the_addresses_follow_the_primary_and_the_replica_of_patroni(boot):
    pair = boot(2, servers.PATRONI)
    servers.start_patroni(pair)
    pair.start(PATRONI_CHECKS + REPLICA_GROUP)
    pair.wait_holder(["a"])
    pair.wait_holder(["b"], REPLICA_VIP)
    assert_status_notices(pair, "a", "b", "systemctl stop patroni", "systemctl start patroni")

    # A paused Patroni does not restart PostgreSQL, and answers /primary as a healthy replica would.
    control = "patronictl -c /etc/patroni/config.yml"
    stop = f"{control} pause --wait; kill -INT $(head -n 1 /var/lib/postgresql/lab/postmaster.pid)"
    assert_status_notices(pair, "a", "b", stop, f"{control} resume")
    assert_restart_interrupts_no_write(pair, "a", PostgreSQL)

    with writing(pair, PostgreSQL) as writer:
        switch_patroni(pair, "a", "b")
    assert lost_writes(pair, "b", PostgreSQL, writer) == []
    pair.wait_holder(["a"], REPLICA_VIP)
    assert pair.on("client", f"psql -h {REPLICA_VIP} -U postgres -XAtc 'SELECT pg_is_in_recovery()'") == "t"
    pair.wait_healthy()


@pytest.mark.timing
def test_a_switchover_of_patroni_stops_the_writes_for_less_time_than_with_keepalived(boot, capsys):
    """Both programs run on the same hosts, each with its own address, so they see the same switchovers."""
    pair = boot(2, servers.PATRONI)
    servers.start_patroni(pair)
    servers.start_keepalived(pair)
    pair.start(PATRONI_CHECKS)
    gaps_s = {"kubecarp": [], "keepalived": []}
    for old, new in "ab", "ba", "ab":
        pair.wait_healthy()
        with writing(pair, PostgreSQL) as ours, writing(pair, PostgreSQL, KEEPALIVED_VIP) as theirs:
            began = time.monotonic()
            switch_patroni(pair, old, new)
            pair.wait_holder([new], KEEPALIVED_VIP)
        assert lost_writes(pair, new, PostgreSQL, ours) == []
        gaps_s["kubecarp"].append(round(ours.longest_gap_s(began), 2))
        gaps_s["keepalived"].append(round(theirs.longest_gap_s(began), 2))
    with capsys.disabled():
        print(f"\nthe longest gap between two writes in each switchover, in seconds: {gaps_s}")
    assert max(gaps_s["kubecarp"]) < max(gaps_s["keepalived"])


def test_a_script_of_the_user_postgres_finds_the_primary(boot):
    pair = boot(2, servers.PATRONI)
    servers.start_patroni(pair)
    pair.on_all(script("postgresql-role", POSTGRESQL_SCRIPT) + ALLOW_USERS)
    pair.start(POSTGRESQL_CHECKS)
    pair.wait_holder(["a"])
    assert_status_notices(pair, "a", "b", "systemctl stop patroni", "systemctl start patroni")
    assert_restart_interrupts_no_write(pair, "a", PostgreSQL)
    with writing(pair, PostgreSQL) as writer:
        switch_patroni(pair, "a", "b")
    assert lost_writes(pair, "b", PostgreSQL, writer) == []


def test_the_address_follows_the_writable_server_of_mariadb(boot):
    pair = boot(2, servers.MARIADB)
    pair.on_all(write("/etc/mysql/mariadb.conf.d/90-read-only.cnf", READ_ONLY) + script("mariadb-role", MARIADB_SCRIPT))
    servers.start_mariadb(pair)
    pair.start(MARIADB_CHECKS)
    pair.wait_holder(["a"])
    assert_status_notices(pair, "a", "b", "systemctl stop mariadb", "systemctl start mariadb")
    assert_restart_interrupts_no_write(pair, "a", MariaDB)

    with writing(pair, MariaDB) as writer:
        pair.on("a", STOP_WRITES)
        servers.wait_mariadb_replica(pair, replica="b", primary="a")
        pair.on("b", PROMOTE)
        pair.wait_holder(["b"])
    assert lost_writes(pair, "b", MariaDB, writer) == []
    servers.replicate_mariadb(pair, replica="a", primary="b")
    pair.wait_healthy()

    pair.on("b", "systemctl restart mariadb")
    pair.wait_fault("a", "b")
    assert pair.holders() == [], "both servers are read-only"


def test_the_address_stays_on_a_node_of_galera_that_is_in_sync(boot):
    trio = boot(3, servers.MARIADB)

    def others(name):
        return [other for other in trio.names if other != name]

    trio.on_all(script("galera-synced", GALERA_SCRIPT))
    servers.start_galera(trio)
    trio.start(GALERA_CHECKS)
    first = trio.wait_holder(trio.names)
    assert_status_notices(trio, first, others(first)[0], "systemctl stop mariadb", "systemctl start mariadb")

    trio.on(first, "mariadb -e 'SET GLOBAL wsrep_desync = ON'; sleep 5")  # It has the state of a donor now.
    assert trio.holders() == [first]
    trio.on(first, "mariadb -e 'SET GLOBAL wsrep_desync = OFF'")

    with writing(trio, MariaDB) as writer:
        trio.on(first, GALERA_HANDOVER)
        second = trio.wait_holder(others(first))
        writer.wait_served()
        trio.wait_healthy()
        trio.on(second, "systemctl restart carp-sidecar")
        third = trio.wait_holder(others(second))
        writer.wait_served()
        trio.on(third, "mariadb -e \"SET GLOBAL wsrep_provider_options = 'gmcast.isolate=1'\"")
        last = trio.wait_holder(others(third))
    assert lost_writes(trio, last, MariaDB, writer) == []


def test_the_address_follows_the_primary_that_sentinel_has_chosen(boot):
    trio = boot(3, servers.REDIS)
    servers.configure_redis(trio, NEEDS_REPLICA)
    servers.start_redis_with_sentinel(trio)
    trio.on_all(SAVE_REDIS_SCRIPT)
    trio.start(REDIS_CHECKS)
    trio.wait_holder(["a"])
    assert_status_notices(trio, "a", "b", "systemctl stop redis-server", "systemctl start redis-server")
    assert_restart_interrupts_no_write(trio, "a", Redis)

    with writing(trio, Redis) as writer:
        assert trio.on("a", SENTINEL_FAILOVER) == "OK"
        second = trio.wait_holder(["b", "c"])
        moved_at = time.monotonic()
        servers.wait_redis_replicas(trio, second)
    lost = lost_writes(trio, second, Redis, writer)
    print(f"{len(lost)} writes were lost between the promotion and the move")
    assert [one for one in lost if one.began > moved_at] == []
    assert not lost or lost[-1].began - lost[0].began < 2, "the address follows with the next check"
    trio.wait_healthy()

    trio.on(second, "systemctl stop redis-server")
    third = trio.wait_holder([name for name in trio.names if name != second])
    with writing(trio, Redis) as writer:
        writer.errors.clear()
        role = trio.on(second, f"systemctl start redis-server; {REDIS_CLI} role")
        assert role.startswith("master"), "the former primary claims its role again"
        assert "NOREPLICAS" in trio.on(second, f"{REDIS_CLI} set key value")
        servers.wait_redis_replicas(trio, third)
    assert writer.errors == []
    assert lost_writes(trio, third, Redis, writer) == []


def start_file_server(hosts, server):
    """Follow the guide with this server, and return the master and the backup."""

    def adapted(commands):
        return commands.replace("smbd", server).replace("/dev/sdb1", servers.DISK)

    servers.configure_file_servers(hosts)
    hosts.on("a", adapted(PROTECT_DISK))
    hosts.on_all(adapted(LIST_DISK + script("serve-files", HOOK_SCRIPT)))
    hosts.start(HOOK)
    master = hosts.wait_holder(hosts.names)
    (backup,) = set(hosts.names) - {master}
    return master, backup


def store(hosts, server, name):
    """Let the client write a file, as soon as a server accepts it."""
    hosts.wait_success("client", f"echo text of {name} > {name}; timeout 10 {PUT_FILE[server].format(name)}")


def is_stored(hosts, server, name):
    return hosts.on("client", GET_FILE[server].format(name)) == f"text of {name}"


def mounted_on(hosts):
    return [name for name in hosts.names if hosts.succeeds(name, "mountpoint /srv/share")]


@pytest.mark.needs("mkfs.ext4", "losetup")
@pytest.mark.parametrize("server", PUT_FILE)
def test_a_file_server_moves_with_its_disk_and_a_second_master_cannot_mount_it(boot, tmp_path, server):
    pair = boot(2, servers.FILE_SERVERS)
    with servers.shared_disk(pair, tmp_path / "disk"):
        old, new = start_file_server(pair, server)
        store(pair, server, "first")
        pair.wait_healthy()
        assert mounted_on(pair) == [old]

        pair.on(old, MOVE_FILES)
        store(pair, server, "second")
        assert mounted_on(pair) == [new]
        pair.wait_healthy()

        pair.on(new, "systemctl restart carp-sidecar")
        store(pair, server, "third")
        assert mounted_on(pair) == [old]
        assert all(is_stored(pair, server, name) for name in ("first", "second", "third"))
        pair.wait_healthy()

        pair.lab.cut(pair.lab[old])
        pair.wait_success(new, "carp-sidecar status | grep 'the hook for MASTER failed: exit code 1'")
        assert pair.holders() == ["a", "b"]
        assert mounted_on(pair) == [old]
        pair.wait_fault(new)


@pytest.mark.needs("mkfs.ext4", "losetup")
def test_the_hook_mounts_the_disk_of_a_dead_master_within_its_time_limit(boot, tmp_path):
    pair = boot(2, servers.FILE_SERVERS)
    with servers.shared_disk(pair, tmp_path / "disk") as disconnect:
        old, new = start_file_server(pair, "smbd")
        store(pair, "smbd", "first")
        pair.wait_healthy()
        pair.on(old, "sleep 6; sync -f /srv/share")  # ext4 writes its interval to the disk after a few seconds.
        disconnect(old)
        pair.lab.cut(pair.lab[old])
        store(pair, "smbd", "second")
        assert is_stored(pair, "smbd", "first")
        pair.wait_success(new, """journalctl -u carp-sidecar | grep '"hook ran".*"to": "MASTER"'""")


def test_kubecarp_takes_the_address_over_from_vip_manager(boot):
    pair = boot(2, servers.PATRONI)
    servers.start_patroni(pair)
    servers.start_vip_manager(pair)
    pair.wait_holder(["a"])
    pair.configure(PATRONI_CHECKS)
    with writing(pair, PostgreSQL) as writer:
        for name in "ba":
            pair.on(name, in_lab(LEAVE_VIP_MANAGER))
        pair.wait_healthy()
        writer.wait_served()
        switch_patroni(pair, "a", "b")
    assert lost_writes(pair, "b", PostgreSQL, writer) == []


def test_the_address_follows_a_clone_that_pacemaker_promotes(boot):
    pair = boot(2, servers.REDIS)
    servers.configure_redis(pair)
    servers.start_pacemaker(pair)
    pair.on_all(SAVE_REDIS_SCRIPT)
    pair.configure(REDIS_CHECKS)
    with writing(pair, Redis) as writer:
        old = pair.wait_holder(pair.names)
        (new,) = set(pair.names) - {old}
        servers.wait_redis_replicas(pair, old)
        pair.on(old, LEAVE_PACEMAKER)
        assert pair.holders() == []
        assert "database-ip" not in pair.on(old, "pcs constraint")
        for name in old, new:
            pair.on(name, START)
        pair.wait_healthy()
        writer.wait_served()
        pair.on(old, f"pcs node standby {old}")
        pair.wait_holder([new])
    assert lost_writes(pair, new, Redis, writer) == []
