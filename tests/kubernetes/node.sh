#!/usr/bin/env bash
# The first process of a node. It already has its own network, mount, PID, UTS and IPC namespaces.
#
#     node.sh NAME ADDRESS DIRECTORY CGROUP ARCHIVE
set -euo pipefail

if [ -n "$4" ]; then
    echo 0 >"$4/cgroup.procs"
    exec unshare --cgroup "$0" "$1" "$2" "$3" '' "$5"
fi
cd "$3"
hostname "$1"
umount --lazy /sys
mount -t sysfs none /sys
mount -t cgroup2 none /sys/fs/cgroup
mount --bind lib /var/lib
mount --bind log /var/log
mount -t tmpfs none /run
mount -t tmpfs none /opt

# The kubelet would set these values for the whole machine. It finds them in plain files instead.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp --tmpdir=/run)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount --make-rshared /

containerd --config containerd.toml >>log/containerd 2>&1 &
if [ ! -e imported ]; then
    until ctr version >/dev/null 2>&1; do sleep 0.5; done
    ctr --namespace k8s.io images import "$5"
    touch imported
fi
# The kubelet exits if containerd is still initializing. On a real node, systemd then restarts it.
until kubelet --config kubelet.json --kubeconfig ../admin.conf --node-ip "$2" >>log/kubelet 2>&1; do sleep 1; done &
# While it waits, bash also reaps the orphaned processes of the node.
wait
