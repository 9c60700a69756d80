#!/bin/sh
# Usage, as root: isolated.sh FOLDER PROGRAMS [USER_ID [SCRIPT]]
#
# Runs bash as a user who has the real agents, a git repository and the scripted model, and no network but loopback.
# FOLDER becomes /mnt and holds the home folder. PROGRAMS has `nexus` and `nexus-node`.
set -eu
[ $$ = 1 ] || exec unshare --mount --net --pid --fork --kill-child --mount-proc sh "$0" "$@"
here=$(dirname "$(realpath "$0")") programs=$(realpath "$2") user=${3:-4242}
ip link set lo up
cd "$1"
mkdir -p bin dev tools plays home/project
cp -r "$here/../../deploy/agents" hooks
cp "$here/settings.sh" .
printf 'ada:x:%s:%s::/mnt/home:/bin/bash\n' "$user" "$user" > passwd
chown -R "$user:$user" .
python3 "$here/model.py" plays < /dev/null > model.log 2>&1

# The user may have no access to the checkout, or to the machine's FUSE device.
for program in "$programs/nexus" "$programs/nexus-node" "$(command -v node)"; do
    touch "bin/${program##*/}"
    mount --bind "$program" "bin/${program##*/}"
done
mount --bind -o ro "$here/../../.tools" tools
mount -t tmpfs none dev
mknod -m 666 dev/fuse c 10 229
mount --bind dev/fuse /dev/fuse
mount --bind passwd /etc/passwd
mount --rbind . /mnt
mount -t tmpfs none /tmp
cd /mnt/home/project
setpriv --reuid "$user" --regid "$user" --clear-groups env -i HOME=/mnt/home SHELL=/bin/bash LANG=C.UTF-8 \
    bash -euc ". /mnt/settings.sh; ${4:-exec sh}"
