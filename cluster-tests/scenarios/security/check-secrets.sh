#!/bin/bash
# Check credentials are read from files on the nodes and never leave them. Inline credentials are
# redacted in all output except an administrator's export. Checks cannot read the agent's own
# credentials, or leave `check-secrets`.
# lab: --cluster none
. "$(dirname "$0")/../../lib.sh"

SECRETS=/etc/lvs-agent/check-secrets
echo 'lvs-check:x:963:964::/nonexistent:/usr/sbin/nologin' >>/etc/passwd
put() { printf '%b' "$3" | on "$1" sh -c "cat >$SECRETS/$2"; } # HOST NAME CONTENT
for host in d1 d2; do
  setting $host '[scripts]' 'user = "lvs-check"'
  setting $host '[[notify]]' 'move_script = "moved"'
  on $host sh -c "chmod 755 /etc/lvs-agent && mkdir -m 700 $SECRETS && mkdir /etc/lvs-agent/checks"
  # The script echoes a wrong password, as a careless script might.
  on $host sh -c 'cat >/etc/lvs-agent/checks/login && chmod 755 /etc/lvs-agent/checks/login' <<'SCRIPT'
#!/bin/sh
[ "$2" != FILE-S3CRET ] || { echo "the password is in the process list" && exit 1; }
[ "${LVS_SECRET_2:-}" = FILE-S3CRET ] || { echo "wrong password $2" && exit 1; }
SCRIPT
  on $host cp /bin/true /etc/lvs-agent/checks/moved
  put $host token '\xef\xbb\xbfFILE-S3CRET\r\n'
  put $host line 'AUTH FILE-S3CRET\n'
done
setting d1 '[api]' 'listen = "10.0.0.11:7443"'

service() { # NAME PORT KEY…
  printf '%s\n' '[[service]]' "name = \"$1\"" 'vip = "web"' "port = $2" 'server = [{ name = "r1", address = "10.0.0.21", agentless = true }]' \
    '[service.check]' 'in_path = false' "${@:3}"
}
# A server on port 8080 that logs each request. Port 7 is the lab's echo port.
on r1 perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(LocalPort => 8080, Listen => 9) or die; $| = 1;
  while ($c = $s->accept) { sysread $c, $_, 9999; print "$_\n"; print $c "HTTP/1.0 200 OK\r\n\r\n" }' >"$SCRATCH/requests" &
{
  vips_alone
  service header 8080 'type = "http"' 'method = "POST"' 'headers = { x-api-key = { file = "token" } }' 'send = { file = "token" }'
  service step 81 'type = "tcp"' 'port = 7' 'steps = [{ send = { file = "line" } }, { expect = "^AUTH FILE-.{6}$" }]'
  service arg 82 'type = "script"' 'script = "login"' 'args = ["-p", { file = "token" }]' 'timeout = "3s"'
  service inline-http 83 'type = "http"' 'port = 7' 'path = "/?token=INLINE-S3CRET"' 'method = "PUT"' 'headers = { cookie = "INLINE-S3CRET" }'
  service inline-step 84 'type = "tcp"' 'port = 7' 'steps = [{ send = "AUTH INLINE-S3CRET\n" }, { expect = "^OK", unless = "\n" }]'
  service inline-arg 85 'type = "script"' 'script = "login"' 'args = ["-p", "INLINE-S3CRET"]'
} >"$SCRATCH/cluster.toml"
vips_alone >"$SCRATCH/vips.toml"
form-cluster --hosts d1,d2 "$SCRATCH/vips.toml" || give_up "no cluster"
on d1 lvs-agent apply "$SCRATCH/cluster.toml" >"$SCRATCH/applied" 2>&1 || give_up "the file is refused: $(cat "$SCRATCH/applied")"

verdicts_are() { [ "$(status d1 '[.services[] | "\(.name) \(.servers[0].verdict)"] | join(", ")')" = "$1" ]; }
expect "the files' values pass and the inline ones fail" \
  wait_until 20 verdicts_are "arg up, header up, inline-arg down, inline-http down, inline-step down, step up"
expect "the header has neither BOM nor line end" grep -q $'^X-Api-Key: FILE-S3CRET\r$' "$SCRATCH/requests"
expect "nor has the body" grep -qx FILE-S3CRET "$SCRATCH/requests"

on d1 lvs-agent identity create eye --read-only --output "$SCRATCH/eye.pem" >/dev/null
eye() { on c lvs-agent --server 10.0.0.11:7443 --cert "$SCRATCH/eye.pem" "$@"; }
# hides NAME WORDS CMD…: the output has WORDS, and no secret.
hides() {
  "${@:3}" >"$SCRATCH/output" 2>&1
  expect "$1 is shown" grep -qa -- "$2" "$SCRATCH/output"
  expect_eq "secrets in $1" "$(grep -a S3CRET "$SCRATCH/output")" ""
}
sed 's/INLINE-S3CRET/ANOTHER-S3CRET/' "$SCRATCH/cluster.toml" >"$SCRATCH/rotated.toml"
sed 's/cookie = "INLINE-S3CRET"/cookie = INLINE-S3CRET/' "$SCRATCH/cluster.toml" >"$SCRATCH/broken.toml"
hides apply '<redacted>' cat "$SCRATCH/applied"
hides status 'wrong password <redacted>' on d1 lvs-agent status --json
hides explain '<redacted>' on d1 lvs-agent explain inline-step/r1
hides plan 'a redacted value changes' on d1 lvs-agent plan "$SCRATCH/rotated.toml"
hides "an error" broken.toml on d1 lvs-agent plan "$SCRATCH/broken.toml"
hides check '<redacted>' on d1 lvs-agent check "$SCRATCH/cluster.toml"
hides events inline-arg eye events --json
hides "a read-only plan" '<redacted>' eye plan --json "$SCRATCH/rotated.toml"
hides "a read-only backup" 'on the node itself' eye backup "$SCRATCH/backup"
hides logs inline-arg cat "$LVS_LAB_LOG"/d[12].agent.log
hides "a read-only export" 'cookie = "<redacted>"' eye export
cp "$SCRATCH/output" "$SCRATCH/redacted.toml"
refused "a redacted export" "export as an administrator" on d1 lvs-agent apply "$SCRATCH/redacted.toml"
on d1 lvs-agent export >"$SCRATCH/export.toml"
expect_eq "its mode" "$(stat -c %a "$SCRATCH/export.toml")" 600
expect "an administrator's export changes nothing" on d1 lvs-agent plan --exit-code "$SCRATCH/export.toml"
expect "no file's content is in the export" not grep -q FILE-S3CRET "$SCRATCH/export.toml"

sed 's|{ file = "line" }|{ file = "../agent.toml" }|' "$SCRATCH/cluster.toml" >"$SCRATCH/outside.toml"
refused "a file outside the directory" "put the file in $SECRETS" on d1 lvs-agent apply "$SCRATCH/outside.toml"
put d1 token 'FILE-S3CRET\r\nX-Admin: yes\n'
hides "a file with two lines" "$SECRETS/token must contain a header's value" on d1 lvs-agent check "$SCRATCH/cluster.toml" header/r1
expect "no header is injected" not grep -q X-Admin "$SCRATCH/requests"

{ vips_alone && service step 81 'type = "redis"' 'port = 7' 'password_file = "/etc/passwd"'; } >"$SCRATCH/other.toml"
refused "another file" 'outside .secret_dirs' on d1 lvs-agent check "$SCRATCH/other.toml" step/r1
# relink TARGET REASON: turns the file of the service `step` into a link, which the checkers refuse.
relink() {
  for host in d1 d2; do on $host ln -sf "$1" $SECRETS/line; done
  expect "status reports a link to $1" wait_until 20 eval "on d1 lvs-agent status | grep -q '$2'"
  expect_eq "the server's verdict" "$(status d1 '.services[] | select(.name == "step") | .servers[0].verdict')" up
  hides "the refusal in check" "$2" on d1 lvs-agent check --json "$SCRATCH/cluster.toml" step/r1
}
relink /etc/lvs-agent/agent.toml 'belongs to the agent itself'
relink /etc/lvs-agent/checks/login 'outside .secret_dirs'

sed 's|"login"|"moved"|' "$SCRATCH/cluster.toml" | on d1 lvs-agent apply - >/dev/null 2>&1
expect "a check cannot run the move script" wait_until 20 eval "on d1 lvs-agent status | grep -q 'uses moved for ..notify'"
