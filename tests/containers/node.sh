#!/bin/bash
# Process 1 of a node, in new namespaces: node.sh DEBIAN STATE CACHE CGROUP_VERSION.
# It ends with its input.
set -eu
debian=$1 state=$2 cache=$3 version=$4 root=$2/root
hostname node1
mkdir -p "$state"/{root,changes,overlay,lib,log}
mount -t overlay -o "lowerdir=$debian,upperdir=$state/changes,workdir=$state/overlay" node "$root"
cd "$root"
mkdir old cache work
# The layers of images are overlays themselves, which cannot lie on another one.
mount --bind "$state/lib" var/lib
mount --bind "$state/log" var/log
mount --bind -o ro "$cache" cache

# Only the settings of this network namespace are writable. That protects those of the host.
mount -t proc proc proc
mount --bind proc/sys/net proc/sys/net
mount --rbind proc/sys proc/sys
mount -o remount,bind,ro "$root/proc/sys"
mount -t sysfs -o ro sysfs sys
for each in dev run; do mount -t tmpfs -o mode=755 tmpfs $each; done
if [ "$version" = 2 ]; then
    mount -t cgroup2 cgroup2 sys/fs/cgroup
else
    mount -t tmpfs -o mode=755 tmpfs sys/fs/cgroup
    for each in $(grep -v '^0:' /proc/self/cgroup | cut -d: -f2); do
        mkdir "sys/fs/cgroup/${each#name=}"
        mount -t cgroup -o "${each/name=/none,name=}" cgroup "sys/fs/cgroup/${each#name=}"
    done
fi
for each in null zero full random urandom tty; do
    touch dev/$each
    mount --bind /dev/$each dev/$each
done
mkdir dev/{pts,shm}
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
pivot_root . old
cd /
hash -r
umount -l /old
mount --make-rshared /

# There is a route to the Services of Kubernetes, but none to the outside.
ip link set lo up
ip link add node0 type bridge
ip address add 10.200.0.1/24 dev node0
ip link set node0 up
ip route add 10.96.0.0/24 dev node0
echo nameserver 10.200.0.1 >/etc/resolv.conf
echo 127.0.0.1 localhost node1 >/etc/hosts
echo ready
exec tini -- cat
