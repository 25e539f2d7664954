#!/bin/sh
# Configures a lab's host, with the user `dev`, who logs in with $KEY.

echo 'u dev 1000 - /home/dev /bin/bash' >/usr/lib/sysusers.d/dev.conf
for group in docker kvm vboxusers; do
    ! grep -q "^$group:" /etc/group || echo "m dev $group" >>/usr/lib/sysusers.d/dev.conf
done
systemd-sysusers
sed -i 's/^dev:[^:]*:/dev:*:/' /etc/shadow
# For the scenarios' own checks; skep runs without it.
echo 'dev ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/dev
mkdir -p /home/dev/.ssh
echo "$KEY" >/home/dev/.ssh/authorized_keys
chown -R dev:dev /home/dev

echo lab >/etc/hostname
echo '127.0.0.1 localhost lab' >/etc/hosts
echo '/dev/vda / ext4 noatime 0 0' >/etc/fstab
# Not 10.0.2.0/24, which is also the network of VirtualBox's NAT.
echo 'nameserver 10.0.9.3' >/etc/resolv.conf
printf '[Match]\nName=eth0\n[Network]\nAddress=10.0.9.15/24\nGateway=10.0.9.2\n' >/etc/systemd/network/eth0.network

mkdir -p /etc/systemd/system.conf.d
printf '[Manager]\nDefaultTimeoutStartSec=900\nDefaultDeviceTimeoutSec=900\n' >/etc/systemd/system.conf.d/slow.conf
systemctl -q enable systemd-networkd ssh
systemctl -q mask apt-daily.timer apt-daily-upgrade.timer e2scrub_all.timer e2scrub_reap.service fstrim.timer \
    dpkg-db-backup.timer systemd-networkd-wait-online.service getty@tty1.service

if [ -e /usr/bin/VBoxManage ]; then
    # KVM would compete for the processor's virtualization.
    echo 'install kvm /bin/false' >/etc/modprobe.d/no-kvm.conf
    printf 'vboxdrv\nvboxnetflt\nvboxnetadp\n' >/etc/modules-load.d/virtualbox.conf
fi

# In a chroot the root device is unknown, so its modules are named.
mktirfs -o /initramfs -m no -M no --include-modules=virtio_blk,ext4 "$(ls /usr/lib/modules)"
