#!/usr/bin/env bash
# Boots the Debian tree in ./debian. deployments.py runs it as process 1 of new namespaces. The tree
# gets no disks, and cannot change the settings of the kernel.
set -euo pipefail
[ $$ = 1 ]
mount --bind debian debian
cd debian
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
umount -l /mnt
mount --make-rshared /
exec env -i container=other /usr/bin/setpriv \
  --bounding-set -sys_module,-sys_time,-sys_rawio,-sys_boot,-syslog /lib/systemd/systemd
