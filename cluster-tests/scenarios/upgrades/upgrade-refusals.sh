#!/bin/bash
# The scripts of the .deb, the RPM and the tarball leave a 0.3.0 agent running if the new version
# would refuse one of its checks or tracks. They name the edits, after which the upgrade succeeds.
# lab: --cluster none --memory 3072 --rarely --timeout 900 --released 35283938 --packages strip:binutils -- three hosts run systemd and two builds
. "$(dirname "$0")/../lib.sh"
. "$(dirname "$0")/../lib/systemd.sh"
. "$(dirname "$0")/../lib/package.sh"
. "$(dirname "$0")/../lib/packaged-cluster.sh"

# All hosts see this directory.
SITE=/var/lib/upgrade-refusals
declare -A VERSION=([old]=0.3.0 [new]=$("$agent" version --json | jq -r .version))

# unpack NAME PROGRAM: writes an unpacked tarball, and the last script of each package.
unpack() (
  folder=$SITE/$1 about=$("$2" version --json)
  . "$project/scripts/lib.sh"
  mkdir -p "$folder/files/usr/sbin" && strip -o "$folder/files/usr/sbin/lvs-agent" "$2"
  while read -r from to; do install -D -m 644 "$project/scripts/debian/$from" "$folder/files/$to"; done < <(grep -E '^(lvs-)?agent' "$project/scripts/debian/files")
  sed "s/@CPU@/$(uname -m)/" "$project/scripts/packaging/install" >"$folder/install"
  sed '1,/^%posttrans/d; /^%preun/,$d' "$project/scripts/packaging/lvs-agent.spec" >"$SCRATCH/posttrans"
  for script in "$project"/scripts/{packaging/lifecycle.sh,debian/postinst} "$SCRATCH/posttrans"; do
    fill_in "$script" "$about" "${VERSION[$1]}" >"$folder/${script##*/}"
  done
)
upgrade() {
  [ "$1" = r1 ] || debian "$1" install $SITE/new/files/usr/sbin/lvs-agent /usr/sbin/
  case $1 in
  d1) show_output debian d1 sh $SITE/new/postinst configure 0.3.0 ;;
  d2) show_output debian d2 sh $SITE/new/posttrans 2 ;;
  r1) show_output debian r1 sh $SITE/new/install ;;
  esac
}
# apply_checks PROCESS SCRIPT SECRET
apply_checks() {
  show_output debian d1 lvs-agent apply --yes - <<FILE || give_up "the checks are refused"
[[vip]]
name = "web"
interface = "eth0"
addresses = ["$VIP"]
[[service]]
name = "http"
vip = "web"
port = 80
check = [{ type = "process", $1 }, { type = "script", script = "$2" }, { type = "redis", port = 6379, password_file = "/etc/lvs-agent/$3/token" }]
server = [{ name = "r1", address = "10.0.0.21" }]
FILE
}
is_healthy() { debian d1 lvs-agent health >/dev/null; }
names() { expect "it names '$1'" grep -qE -- "$1" "$SCRATCH/last-output"; }

echo "== A site that works with 0.3.0"
unpack old "$LVS_LAB_RELEASED_35283938" && unpack new "$agent" || give_up "the files are not staged"
chmod 755 $SITE && cp /bin/sleep $SITE/shop
install -d -m 1777 $SITE/open && install -o 4000 /dev/null $SITE/open/ready
for host in "${nodes[@]}"; do
  boot_debian "$host" && show_output debian "$host" sh $SITE/old/install || give_up "0.3.0 is not installed on $host"
  configure_node "$host"
  debian "$host" sh -e <<SETUP
setpriv --reuid 4000 --regid 4000 --clear-groups $SITE/shop 900 >/dev/null 2>&1 &
echo \$! >/run/shop.pid
cd /etc/lvs-agent && chmod 755 . && mkdir -p checks shop check-secrets
echo secret | tee shop/token >check-secrets/token
echo '#!/bin/sh' | tee checks/shared >checks/own && chmod 755 checks checks/*
printf '%s\n' '[scripts]' 'user = "lvs-check"' '[[notify]]' 'script = "shared"' >>agent.toml
[ $host = r1 ] || printf '%s\n' '[[track]]' 'name = "shop"' 'type = "process"' 'process = "shop"' \
  '[[track]]' 'name = "ready"' 'type = "file"' 'expects = "present"' 'path = "$SITE/open/ready"' >>agent.toml
systemctl restart lvs-agent
SETUP
done
start redis on r1 perl -MIO::Socket -e '$SIG{PIPE} = "IGNORE"; my $server = IO::Socket::INET->new(LocalPort => 6379, Listen => 9);
  while (my $client = $server->accept) { while (<$client>) { print $client "+OK\r\n" if /^(secret|QUIT)/; print $client "+PONG\r\n" if /^PING/ } }'
form_packaged_cluster
apply_checks 'name = "shop"' shared shop
POLL=1 expect "it is healthy" wait_until 30 is_healthy

for host in "${nodes[@]}"; do
  echo "== $host keeps its agent"
  upgrade "$host"
  names "service http: .*give the check a script of its own"
  names "service http: /etc/lvs-agent/shop/token .*secret_dirs"
  if [ "$host" = r1 ]; then
    names "service http: process shop .*pidfile"
  else
    names 'track shop: .*user = "4000"'
    names "track ready: .*use a directory"
  fi
  expect_eq "worker and guard of $host" "$(running "$host")" "0.3.0 0.3.0"
done
refused "a forced restart" "keeps running" debian d1 lvs-agent restart --force
expect "the site is still healthy" is_healthy

echo "== The edits"
apply_checks 'pidfile = "/run/shop.pid"' own check-secrets
chmod 755 $SITE/open
for host in "${nodes[@]}"; do
  debian "$host" sed -i '/^process = /a user = "4000"' $config
  expect "$host restarts" show_output debian "$host" lvs-agent restart
  expect_eq "worker and guard of $host" "$(running "$host")" "${VERSION[new]} ${VERSION[new]}"
done
expect "the upgrade is finished" show_output debian d1 lvs-agent upgrade finish
POLL=1 expect "the site is healthy" wait_until 30 is_healthy
end redis
