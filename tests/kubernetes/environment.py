#!/usr/bin/env python3
"""Starts Kubernetes with three nodes in private namespaces, runs a command there, and removes everything.

It runs etcd, the control plane, kube-proxy, CoreDNS, and three kubelets with containerd, and changes no setting of the
machine.

Needs root and Debian. The network has no default route. In the command's environment, kubectl and helm act as the
administrator of the namespace `db`, and `--kubeconfig $LAB/admin.conf` has all rights. Logs stay in $LAB.
"""

import argparse
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import programs
from debian import ROOT, TARGET, output
from lab import cgroup_root, wait_until

LAB = TARGET / "kubernetes-test"
CGROUP_NAME = "surus-kubernetes-test"
# The control plane, the DNS server and the S3 server listen here.
BRIDGE = "10.77.0.1"
S3_HOST = "s3.test"
S3_KEYS = ("test-access-key", "test-secret-key")
VOLUMES = 40
# The volumes of the StorageClass `small`. Each is a file system of its own, so that a test can fill it.
SMALL_VOLUMES = [LAB / "volumes" / f"small{number}" for number in range(4)]
# Settings of the machine that a kubelet changes by default.
SYSCTLS = ("vm/overcommit_memory", "kernel/panic", "kernel/panic_on_oops", "kernel/keys/root_maxkeys")


def admin(*arguments, stdin=None):
    """Runs kubectl with all rights."""
    command = ["kubectl", f"--kubeconfig={LAB / 'admin.conf'}", *arguments]
    return subprocess.run(command, input=stdin, check=True, stdout=subprocess.PIPE, text=True).stdout


def start(name, *command):
    """Starts a background process, whose output goes to a log file."""
    with (LAB / f"{name}.log").open("a") as log:
        process = subprocess.Popen(command, cwd=LAB, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    (LAB / f"{name}.pid").write_text(str(process.pid))


def send_signal(name, number):
    os.kill(int((LAB / f"{name}.pid").read_text()), number)


def succeeds(*command):
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def ip(*commands):
    for command in commands:
        output("ip", *command.split())


class Node:
    def __init__(self, name):
        self.name = name
        self.number = int(name[1:])
        self.address = f"10.77.0.1{self.number}"
        self.pods = f"10.78.{self.number}.0/24"
        self.directory = LAB / name

    def configure(self):
        for directory in ("lib", "log", "cni"):
            (self.directory / directory).mkdir(parents=True)
        ipam = {"type": "host-local", "subnet": self.pods, "routes": [{"dst": "0.0.0.0/0"}]}
        network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": ipam}]}
        (self.directory / "cni/pods.conflist").write_text(json.dumps(network))
        (self.directory / "containerd.toml").write_text(f"""
            version = 2
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{programs.REPOSITORY}:pause"
            disable_cgroup = true
            disable_apparmor = true
            restrict_oom_score_adj = true
            [plugins."io.containerd.grpc.v1.cri".cni]
            bin_dir = "{programs.DEBIAN}/usr/lib/cni"
            conf_dir = "{self.directory}/cni"
        """)
        kubelet = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "clusterDNS": [BRIDGE],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            # The node's cgroup has no controllers, and its disk is the machine's.
            "cgroupsPerQOS": False,
            "enforceNodeAllocatable": [],
            "evictionHard": {},
            "failSwapOn": False,
            "imageGCHighThresholdPercent": 100,
            "localStorageCapacityIsolation": False,
            "makeIPTablesUtilChains": False,
            "oomScoreAdj": 0,
            "volumePluginDir": "/var/lib/volume-plugins",
        }
        (self.directory / "kubelet.json").write_text(json.dumps(kubelet))

    def power_on(self):
        name = self.name
        ip(
            f"netns add {name}",
            f"link add {name} type veth peer name eth0 address 02:00:00:00:00:0{self.number} netns {name}",
            f"link set {name} master bridge0 up",
            f"-netns {name} link set lo up",
            f"-netns {name} link set eth0 up",
            f"-netns {name} address add {self.address}/24 dev eth0",
            f"-netns {name} route add default via {BRIDGE}",
            f"route replace {self.pods} via {self.address}",
        )
        cgroup = Path(os.environ["LAB_CGROUP"], name)
        cgroup.mkdir(exist_ok=True)
        namespaces = "unshare --mount --uts --ipc --pid --kill-child --mount-proc".split()
        script = [ROOT / "tests/kubernetes/node.sh", name, self.address, self.directory, cgroup, programs.ARCHIVE]
        start(name, "nsenter", f"--net=/run/netns/{name}", *namespaces, *script)

    def power_off(self):
        """Ends every process without closing a connection."""
        ip(f"link delete {self.name}")
        send_signal(self.name, signal.SIGKILL)
        ip(f"netns delete {self.name}")

    def disconnect(self):
        ip(f"link set {self.name} nomaster")

    def connect(self):
        ip(f"link set {self.name} master bridge0")


NODES = [Node(f"n{number}") for number in (1, 2, 3)]


def write_credentials():
    """Writes one certificate for all servers, the key for ServiceAccounts, and a kubeconfig for each user."""
    names = f"subjectAltName=IP:{BRIDGE},IP:10.96.0.1,DNS:{S3_HOST}"
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=test".split()
    files = ["-keyout", LAB / "server.key", "-out", LAB / "server.crt"]
    subprocess.run(["openssl", "req", "-x509", *key, *files, "-addext", names], check=True, capture_output=True)
    output("openssl", "genrsa", "-out", LAB / "accounts.key", "2048")
    for user, group in (("admin", "system:masters"), ("tenant", "tenants")):
        token = secrets.token_hex(16)
        with (LAB / "tokens.csv").open("a") as tokens:
            print(token, user, user, group, sep=",", file=tokens)
        server = {"server": f"https://{BRIDGE}:6443", "certificate-authority": str(LAB / "server.crt")}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": user, "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": user, "namespace": "db"}}],
            "current-context": "test",
        }
        (LAB / f"{user}.conf").touch(0o600)
        (LAB / f"{user}.conf").write_text(json.dumps(config))


def start_network():
    output("mount", "-t", "tmpfs", "none", "/run")
    ip(
        "link set lo up",
        "link add bridge0 address 02:00:00:00:00:ff type bridge",
        f"address add {BRIDGE}/24 dev bridge0",
        "link set bridge0 up",
        "route add 10.96.0.0/24 dev bridge0",
    )
    # These settings belong to the network namespace.
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    for interface in ("all", "bridge0"):
        Path(f"/proc/sys/net/ipv4/conf/{interface}/send_redirects").write_text("0")
    # Otherwise the bridge would drop a pod's packets to a Service that leads back to the pod's node.
    for setting in Path("/proc/sys/net/bridge").glob("bridge-nf-call-iptables"):
        setting.write_text("0")
    (LAB / "resolv.conf").write_text(f"nameserver {BRIDGE}\n")
    # The file may be a link into /run.
    resolver = Path("/etc/resolv.conf").resolve()
    if resolver.is_relative_to("/run"):
        resolver.parent.mkdir(parents=True, exist_ok=True)
        resolver.touch()
    output("mount", "--bind", LAB / "resolv.conf", resolver)


def start_control_plane():
    start("etcd", "etcd", "--data-dir=/run/etcd", "--logger=zap", "--log-level=warn")
    api_server = f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address={BRIDGE}
        --advertise-address={BRIDGE} --service-cluster-ip-range=10.96.0.0/24 --tls-cert-file=server.crt
        --tls-private-key-file=server.key --token-auth-file=tokens.csv --authorization-mode=RBAC
        --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
        --service-account-issuer=https://kubernetes.default.svc --kubelet-preferred-address-types=InternalIP"""
    start("kube-apiserver", *api_server.split())
    readiness = ["kubectl", f"--kubeconfig={LAB / 'admin.conf'}", "get", "--raw=/readyz"]
    wait_until("the API server is ready", lambda: succeeds(*readiness), 300)
    common = "--kubeconfig=admin.conf --leader-elect=false --secure-port=0"
    for command in (
        f"""kube-controller-manager {common} --service-account-private-key-file=accounts.key --root-ca-file=server.crt
            --flex-volume-plugin-dir=/run/volume-plugins""",
        f"kube-scheduler {common}",
        # With 0, kube-proxy keeps the settings of connection tracking.
        f"""kube-proxy --kubeconfig=admin.conf --proxy-mode=nftables --masquerade-all --hostname-override=n1
            --bind-address={BRIDGE} --oom-score-adj=0 --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0
            --conntrack-tcp-timeout-close-wait=0""",
    ):
        start(command.split()[0], *command.split())
    # The times are those of a cluster from kubeadm.
    (LAB / "Corefile").write_text(f"""
        cluster.local {{
            bind {BRIDGE}
            kubernetes cluster.local {{
                kubeconfig admin.conf test
                ttl 30
            }}
            cache 30
        }}
        . {{
            bind {BRIDGE}
            template IN A {S3_HOST} {{
                answer "{S3_HOST}. 60 IN A {BRIDGE}"
            }}
            template ANY ANY {{
                rcode NXDOMAIN
            }}
        }}
    """)
    start("coredns", "coredns")


def mount_small_volumes():
    for volume in SMALL_VOLUMES:
        volume.mkdir(parents=True)
        output("mount", "-t", "tmpfs", "-o", "size=1G", "none", volume)


def create_volumes():
    """Creates volumes that every node can mount, as with network storage. Unlike `hostPath`, they apply `fsGroup`."""
    default = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    storage_class = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "allowVolumeExpansion": True}
    storage_class |= {"provisioner": "kubernetes.io/no-provisioner"}
    items = [storage_class | {"metadata": metadata} for metadata in (default, {"name": "small"})]
    every_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    for volume in [*SMALL_VOLUMES, *(LAB / "volumes" / f"volume{number}" for number in range(VOLUMES))]:
        volume.mkdir(exist_ok=True)
        spec = {
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "small" if volume in SMALL_VOLUMES else "local",
            "local": {"path": str(volume)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [every_node]}},
        }
        items.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": volume.name}, "spec": spec})
    admin("create", "--filename=-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))


def start_s3():
    """Starts SeaweedFS on port 8333 with the bucket `backups`."""
    credentials = [{"accessKey": S3_KEYS[0], "secretKey": S3_KEYS[1]}]
    identity = {"name": "test", "credentials": credentials, "actions": ["Admin", "Read", "List", "Write"]}
    (LAB / "s3.json").write_text(json.dumps({"identities": [identity]}))
    (LAB / "s3").mkdir()
    command = f"""weed server -ip={BRIDGE} -dir=s3 -master.telemetry=false -master.volumeSizeLimitMB=128 -volume.max=50
        -s3 -s3.config=s3.json -s3.cert.file=server.crt -s3.key.file=server.key"""
    start("s3", *command.split())
    wait_until("SeaweedFS listens", lambda: ":8333 " in output("ss", "--listening", "--tcp", "--numeric"))
    # A bucket is a directory of the filer. After a session of `weed shell`, the master would spin.
    urllib.request.urlopen(urllib.request.Request(f"http://{BRIDGE}:8888/buckets/backups/", method="POST")).close()


def wait_for_nodes():
    wait_until(
        "all nodes are ready",
        lambda: time.sleep(1) or admin("get", "nodes", "--ignore-not-found").count(" Ready") == len(NODES),
        600,
    )


def start_kubernetes():
    write_credentials()
    start_network()
    # A node sees only the mounts that exist when it starts.
    mount_small_volumes()
    for node in NODES:
        node.configure()
        node.power_on()
    start_control_plane()
    create_volumes()
    admin("create", "namespace", "db")
    admin("label", "namespace", "db", "pod-security.kubernetes.io/enforce=restricted")
    admin("create", "rolebinding", "tenant", "--clusterrole=admin", "--user=tenant")
    wait_for_nodes()


def remove_cgroup(cgroup):
    """Removes a cgroup and its descendants, after the kernel has ended their processes."""
    if cgroup.exists():
        wait_until("the nodes have stopped", lambda: "populated 0" in (cgroup / "cgroup.events").read_text())
        for directory, _, _ in os.walk(cgroup, topdown=False):
            os.rmdir(directory)


def run_in_namespaces(command):
    """Runs this program again as the first process of new namespaces. Its exit ends all other processes."""
    cgroup = cgroup_root() / CGROUP_NAME
    remove_cgroup(cgroup)
    shutil.rmtree(LAB, ignore_errors=True)
    LAB.mkdir(parents=True)
    cgroup.mkdir()
    environment = {"PATH": programs.PATH, "HOME": LAB, "KUBECONFIG": LAB / "tenant.conf", "LAB": LAB}
    environment |= {"LAB_CGROUP": cgroup, "CARGO_TARGET_DIR": TARGET, "PYTHONDONTWRITEBYTECODE": "1", "LANG": "C.UTF-8"}
    unshare = "unshare --net --mount --pid --kill-child --mount-proc".split()
    before = [Path("/proc/sys", name).read_text() for name in SYSCTLS]
    process = subprocess.Popen([*unshare, sys.executable, __file__, "--", *command], env=environment)
    try:
        code = process.wait()
    finally:
        process.kill()
        remove_cgroup(cgroup)
        for directory in (LAB / "volumes", LAB / "s3", *(node.directory / "lib" for node in NODES)):
            shutil.rmtree(directory, ignore_errors=True)
    assert [Path("/proc/sys", name).read_text() for name in SYSCTLS] == before, "a setting of the machine has changed"
    return code


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binary", type=Path, metavar="FILE", help="the program in the image (default: a debug build)")
    parser.add_argument("command", nargs="*", default=["bash"], help="the command (default: a shell)")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if "LAB_CGROUP" in os.environ:
        assert os.getpid() == 1, "the environment is running already"
        start_kubernetes()
        return subprocess.run(arguments.command, check=False).returncode
    if os.geteuid() != 0:
        raise SystemExit("this environment needs root")
    os.umask(0o022)
    if not arguments.binary:
        subprocess.run(["cargo", "program", "--locked"], cwd=ROOT, check=True)
    programs.install()
    programs.build_images(arguments.binary or TARGET / "debug/surus")
    return run_in_namespaces(arguments.command)


if __name__ == "__main__":
    sys.exit(main())
