#!/bin/sh
# In new namespaces: starts systemd, with no unit but ours, on a copy of this machine's files that is lost at the end.
# $1 is an empty folder, and $2 one that appears as /mnt.
set -eu
mount -t tmpfs none "$1"
cd "$1"
mkdir upper work root
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work none root
cd root
mount --bind "$2" mnt
mount -t proc none proc
mount -o bind,ro proc/sys proc/sys
mount -t sysfs -o ro none sys
mount -t cgroup2 none sys/fs/cgroup
for folder in dev run tmp; do mount -t tmpfs -o mode=755 none $folder; done
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir dev/pts dev/shm
mount -t devpts -o newinstance none dev/pts
ln -s pts/ptmx dev/ptmx

mkdir old
pivot_root . old
umount -l /old
rm -rf /etc/systemd/system /usr/lib/systemd/system /usr/lib/systemd/system-generators /usr/sbin/policy-rc.d
mkdir -p /etc/systemd/system/coracle.service.d
for target in default sysinit basic multi-user; do echo '[Unit]' >/etc/systemd/system/$target.target; done
# There is no journal, and no minute to wait.
printf '%s\n' '[Service]' StandardOutput=append:/mnt/log WatchdogSec=6 LimitCORE=0 >/etc/systemd/system/coracle.service.d/test.conf
exec env -i container=other /usr/lib/systemd/systemd --log-target=null
