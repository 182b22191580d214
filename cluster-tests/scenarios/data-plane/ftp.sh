#!/bin/bash
# Passive FTP through NAT. A director that needs ip_vs_ftp and lacks it says so. With a mark and
# persistence in its place, transfers work on both servers, and sessions outlast a switchover.
# lab: --cluster none --real-servers 2 --packages nft:nftables,vsftpd:vsftpd,/usr/bin/python3:python3
. "$(dirname "$0")/../../lib.sh"

chmod a+x "$SCRATCH" && mkdir "$SCRATCH/empty" "$SCRATCH/files" && echo text >"$SCRATCH/files/file"
printf '%s\n' listen=YES anonymous_enable=YES no_anon_password=YES ftp_username=daemon "anon_root=$SCRATCH/files" \
  "secure_chroot_dir=$SCRATCH/empty" seccomp_sandbox=NO isolate=NO isolate_network=NO \
  pasv_min_port=20000 pasv_max_port=20009 "pasv_address=$VIP" >"$SCRATCH/vsftpd.conf"
for host in r1 r2; do on $host vsftpd "$SCRATCH/vsftpd.conf" & disown; done

vips_alone >"$SCRATCH/cluster.toml"
cat >>"$SCRATCH/cluster.toml" <<FILE
[[service]]
name = "ftp"
vip = "web"
port = [21, "20000-20009"]
forward = "nat"
scheduler = "rr"
persistence = { timeout = "5m" }
check = { type = "ftp", port = 21 }
server = [{ name = "r1", address = "$(address r1)" }, { name = "r2", address = "$(address r2)" }]
FILE
form-cluster --hosts d1,d2,r1,r2 "$SCRATCH/cluster.toml" || give_up "no cluster"
if on d1 grep -q ftp /proc/net/ip_vs_app; then
  sleep 7
  expect "a kernel with the helper is not blamed" not problem r1 ip_vs_ftp
else
  expect "persistence for each port does not replace the helper" wait_until 15 problem r1 'FTP transfers of service ftp fail'
fi

for host in d1 d2; do
  on $host nft "add table ip ftp; add chain ip ftp marks { type filter hook prerouting priority mangle; }; \
    add rule ip ftp marks ip daddr $VIP tcp dport { 21, 20000-20009 } meta mark set 21"
done
sed -i 's/^port = .*/mark = 21/' "$SCRATCH/cluster.toml"
show_output on d1 lvs-agent apply --yes --wait "$SCRATCH/cluster.toml" || give_up "the mark is refused"
expect "persistence for a mark needs no helper" wait_until 15 not problem r1 ip_vs_ftp

# A single client could get the same server on every port by chance.
for last in 201 202 203; do on c ip addr add 10.0.0.$last/32 dev eth0; done
start session on c /usr/bin/python3 -c '
import ftplib, os, sys, time
sessions = [ftplib.FTP(sys.argv[1], timeout=5, source_address=(f"10.0.0.{last}", 0)) for last in (201, 202, 203)]
for session in sessions:
    session.trust_server_pasv_ipv4_address = True
    session.login()
def transfers():
    return sum(session.retrbinary("RETR file", len).startswith("226") for session in sessions for _ in range(4))
before = transfers()
open(sys.argv[2] + "/open", "w").close()
while not os.path.exists(sys.argv[2] + "/moved"):
    time.sleep(0.2)
print(f"before={before} after={transfers()}")
' "$VIP" "$SCRATCH"
wait_until 10 test -e "$SCRATCH/open" || give_up "no transfer before the move"
expect "the VIP moves" show_output on d1 lvs-agent switchover web --wait
touch "$SCRATCH/moved"
collect session
expect_eq "transfers" "$LINE" "before=12 after=12"
