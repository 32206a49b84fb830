"""Sets up the servers that a reader of the guide for databases has already. The host a is the first primary."""

import contextlib
import fcntl
import json
import struct
import subprocess

from lab.hosts.namespace import COMMAND_TIMEOUT_S
from lab.hosts.sidecar import VIP4
from lab.machines.database_hosts import drop_in
from lab.machines.dns_hosts import write
from lab.traffic.writers import REDIS_PASSWORD

PATRONI = "postgresql", "patroni", "python3-etcd", "etcd-server", "curl", "keepalived", "vip-manager"
MARIADB = ("mariadb-server",)
REDIS = "redis-server", "redis-sentinel", "pacemaker", "pacemaker-cli-utils", "resource-agents", "pcs"
FILE_SERVERS = "samba", "smbclient", "nfs-ganesha-vfs", "dbus", "libnfs-utils", "e2fsprogs"

KEEPALIVED_VIP = "10.77.0.102"
REDIS_CLI = f"REDISCLI_AUTH={REDIS_PASSWORD} redis-cli"
DISK = "/run/sdb1"
"""In a container, systemd ignores the lines of /etc/fstab that name a device below /dev."""
_LOOP_SET_STATUS64 = 0x4C04
_LOOP_GET_STATUS64 = 0x4C05
_LOOP_INFO64_SIZE = 232
_LO_SIZELIMIT_OFFSET = 32
_ETCD = "10.77.0.200:2379"
_MARIADB = """[mariadbd]
bind_address = 0.0.0.0
skip_name_resolve
innodb_log_file_size = 8M
innodb_flush_log_at_trx_commit = 0
binlog_format = ROW
"""
_MARIADB_OBJECTS = """mariadb -e 'CREATE DATABASE lab; CREATE TABLE lab.numbers (number INT PRIMARY KEY);
CREATE USER writer; GRANT INSERT ON lab.* TO writer; CREATE USER copier; GRANT REPLICATION SLAVE ON *.* TO copier'
"""
_KEEPALIVED = f"""global_defs {{
    script_user root
}}
vrrp_script primary {{
    script "/usr/bin/curl -sf -o /dev/null http://127.0.0.1:8008/primary"
    interval 1
    fall 2
}}
vrrp_instance database {{
    state BACKUP
    nopreempt
    interface eth0
    virtual_router_id 51
    priority PRIORITY
    virtual_ipaddress {{
        {KEEPALIVED_VIP}
    }}
    track_script {{
        primary
    }}
}}
"""


def start_patroni(hosts):
    """Start etcd on the client, and PostgreSQL under Patroni on the other hosts."""
    etcd = f"ETCD_LISTEN_CLIENT_URLS=http://{_ETCD}\nETCD_ADVERTISE_CLIENT_URLS=http://{_ETCD}\nETCD_ENABLE_V2=true\n"
    hosts.on("client", write("/etc/default/etcd", etcd) + "systemctl start etcd")
    for name in hosts.names:
        address = hosts.lab[name].address()
        settings = {
            "scope": "lab",
            "name": name,
            "etcd": {"host": _ETCD},  # Debian's vip-manager reads only version 2 of the API.
            "watchdog": {"mode": "off"},
            "restapi": {"listen": "0.0.0.0:8008", "connect_address": f"{address}:8008"},
            "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 3, "retry_timeout": 5}, "initdb": ["no-sync"]},
            "postgresql": {
                "listen": "0.0.0.0:5432",
                "connect_address": f"{address}:5432",
                "data_dir": "/var/lib/postgresql/lab",
                "bin_dir": hosts.on(name, "echo /usr/lib/postgresql/*/bin"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "copier"}},
                "pg_hba": ["local all all peer", "host all all all trust", "host replication all all trust"],
                "parameters": {"fsync": "off", "unix_socket_directories": "/run/postgresql"},
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
            },
        }
        # The hosts share the System V IPC of the test machine.
        unit = drop_in("patroni", "PrivateIPC=yes")
        hosts.on(name, unit + write("/etc/patroni/config.yml", json.dumps(settings) + "\n") + "systemctl start patroni")
        wait_patroni(hosts, name, "primary" if name == "a" else "replica")
    hosts.on("a", "psql -h 127.0.0.1 -U postgres -c 'CREATE TABLE numbers (number int)'")


def wait_patroni(hosts, name, role):
    hosts.wait_success(name, f"curl -sf http://127.0.0.1:8008/{role}")


def start_keepalived(hosts):
    """Let ``KEEPALIVED_VIP`` follow Patroni's primary in the usual way."""
    for name, priority in zip(hosts.names, ("150", "100"), strict=True):
        configuration = write("/etc/keepalived/keepalived.conf", _KEEPALIVED.replace("PRIORITY", priority))
        hosts.on(name, configuration + "systemctl start keepalived")


def start_vip_manager(hosts):
    for name in hosts.names:
        settings = (
            f"VIP_IP={VIP4}\nVIP_MASK=24\nVIP_IFACE=eth0\nVIP_KEY=/service/lab/leader\nVIP_HOST={name}\n"
            f"VIP_TYPE=etcd\nVIP_ENDPOINT=http://{_ETCD}\n"
        )
        configuration = write("/etc/default/vip-manager", settings)
        hosts.on(name, configuration + "systemctl enable --now vip-manager")


def start_mariadb(hosts):
    """Start MariaDB on a, and a replica on b."""
    for name in hosts.names:
        settings = f"{_MARIADB}log_bin\nlog_slave_updates\nserver_id = {hosts.lab[name].number}\n"
        hosts.on(name, write("/etc/mysql/mariadb.conf.d/80-lab.cnf", settings) + "systemctl start mariadb")
    hosts.on("a", "mariadb -e 'SET GLOBAL read_only = OFF'\n" + _MARIADB_OBJECTS)
    replicate_mariadb(hosts, replica="b", primary="a")


def replicate_mariadb(hosts, replica, primary):
    source = f"MASTER_HOST = '{primary}', MASTER_USER = 'copier', MASTER_USE_GTID = current_pos"
    hosts.on(replica, f'mariadb -e "CHANGE MASTER TO {source}; START REPLICA"')
    wait_mariadb_replica(hosts, replica, primary)


def wait_mariadb_replica(hosts, replica, primary):
    position = hosts.on(primary, "mariadb -NBe 'SELECT @@gtid_binlog_pos'")
    assert hosts.on(replica, f"mariadb -NBe \"SELECT MASTER_GTID_WAIT('{position}', 60)\"") == "0"


def start_galera(hosts):
    for name in hosts.names:
        settings = (
            f"{_MARIADB}wsrep_on = ON\nwsrep_provider = /usr/lib/galera/libgalera_smm.so\n"
            f"wsrep_provider_options = gcache.size=8M\nwsrep_cluster_address = gcomm://{','.join(hosts.names)}\n"
            f"wsrep_node_address = {hosts.lab[name].address()}\n"
        )
        start = "galera_new_cluster" if name == "a" else "systemctl start mariadb"
        hosts.on(name, write("/etc/mysql/mariadb.conf.d/80-lab.cnf", settings) + start)
    hosts.on("a", _MARIADB_OBJECTS)


def configure_redis(hosts, lines=""):
    settings = f"bind 0.0.0.0\nrequirepass {REDIS_PASSWORD}\nmasterauth {REDIS_PASSWORD}\nrepl-diskless-sync-delay 0\n"
    hosts.on_all(f"cat >> /etc/redis/redis.conf <<'END'\n{settings}{lines}END\n")
    for unit in "redis-server", "redis-sentinel":
        hosts.on_all(drop_in(unit, "RemoveIPC=no"))  # The hosts share the System V IPC of the test machine.


def start_redis_with_sentinel(hosts):
    primary = hosts.lab["a"].address()
    for name in hosts.names[1:]:
        hosts.on(name, f"echo replicaof {primary} 6379 >> /etc/redis/redis.conf")
    hosts.on_all("systemctl start redis-server")
    wait_redis_replicas(hosts, "a")
    sentinel = (
        f"dir /var/lib/redis\nsentinel monitor mymaster {primary} 6379 2\n"
        f"sentinel auth-pass mymaster {REDIS_PASSWORD}\nsentinel down-after-milliseconds mymaster 5000\n"
        "sentinel failover-timeout mymaster 10000\n"
    )
    hosts.on_all(write("/etc/redis/sentinel.conf", sentinel) + "systemctl start redis-sentinel")
    for name in hosts.names:
        hosts.wait_success(name, "redis-cli -p 26379 info sentinel | grep slaves=2,sentinels=3")


def wait_redis_replicas(hosts, primary):
    count = len(hosts.names) - 1
    hosts.wait_success(primary, f"[ $({REDIS_CLI} info replication | grep -c state=online) = {count} ]")


def start_pacemaker(hosts):
    """Let Pacemaker promote one Redis, and keep the resource ``database-ip`` beside it."""
    nodes = "".join(
        f"node {{\nname: {host.name}\nnodeid: {host.number}\nring0_addr: {host.address()}\n}}\n"
        for host in hosts.lab.members()
    )
    corosync = (
        "totem {\nversion: 2\ncluster_name: lab\n}\nlogging {\nto_syslog: yes\n}\n"
        "system {\nsched_rr: no\nmove_to_root_cgroup: no\n}\nresources {\nwatchdog_device: off\n}\n"
        f"quorum {{\nprovider: corosync_votequorum\ntwo_node: 1\n}}\nnodelist {{\n{nodes}}}\n"
    )
    hosts.on_all(write("/etc/corosync/corosync.conf", corosync) + "systemctl start corosync pacemaker")
    hosts.wait_success("a", "crm_mon -1 | grep 'Online: . a b'")
    hosts.on(
        "a",
        f"""
        pcs property set stonith-enabled=false
        pcs resource create redis ocf:heartbeat:redis promotable notify=true
        pcs resource create database-ip ocf:heartbeat:IPaddr2 ip={VIP4} cidr_netmask=24
        pcs constraint colocation add database-ip with Promoted redis-clone
        """,
    )


def configure_file_servers(hosts):
    """Let Samba and NFS-Ganesha offer /srv/share to everybody."""
    samba = "[global]\nmap to guest = bad user\n[share]\npath = /srv/share\nguest ok = yes\nread only = no\n"
    ganesha = (
        "NFS_CORE_PARAM { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }\nNFSV4 { Graceless = true; }\n"
        "EXPORT { Export_Id = 1; Path = /srv/share; Pseudo = /share; Access_Type = RW; Squash = None;\n"
        "FSAL { Name = VFS; } }\n"
    )
    hosts.on_all(write("/etc/samba/smb.conf", samba) + write("/etc/ganesha/ganesha.conf", ganesha))


@contextlib.contextmanager
def shared_disk(hosts, image):
    """Give the hosts one disk as ``DISK``, and yield a function that disconnects a host from it.

    Each host gets a loop device of its own. With one device, the kernel would let them share a single mount.
    """

    def run(*command):
        return subprocess.check_output(command, text=True, timeout=COMMAND_TIMEOUT_S).strip()

    run("mkfs.ext4", "-q", "-b", "4096", "-E", "root_owner=65534:65534", str(image), "32M")
    devices = {}
    with contextlib.ExitStack() as stack:
        for name in hosts.names:
            device = devices[name] = run("losetup", "--find", "--show", str(image))
            stack.callback(run, "losetup", "--detach", device)
            hosts.on(name, f"mknod {DISK} b {run('stat', '--format=0x%t 0x%T', device)}")
        yield lambda name: _disconnect(devices[name])


def _disconnect(device):
    """Shrink a loop device to one sector, which leaves the disk dirty. Killing the host would unmount it cleanly."""
    with open(device, "rb") as file:
        status = bytearray(_LOOP_INFO64_SIZE)
        fcntl.ioctl(file, _LOOP_GET_STATUS64, status)
        struct.pack_into("Q", status, _LO_SIZELIMIT_OFFSET, 512)
        fcntl.ioctl(file, _LOOP_SET_STATUS64, status)
