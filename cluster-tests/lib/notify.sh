# Shared by the scenarios about [[notify]]. The receivers run on the client and keep their files in
# $BOARD.
# shellcheck shell=bash

BOARD=/run/notify
mkdir -p $BOARD

# ca NAME and certificate NAME CA ADDRESS write NAME.pem and NAME.key.
ca() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj "/CN=$1" -keyout "$BOARD/$1.key" -out "$BOARD/$1.pem"; }
certificate() {
  openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$BOARD/$1.key" -out "$BOARD/$1.csr" &&
    openssl x509 -req -in "$BOARD/$1.csr" -CA "$BOARD/$2.pem" -CAkey "$BOARD/$2.key" -CAcreateserial -days 30 \
      -extfile <(echo "subjectAltName = IP:$3") -out "$BOARD/$1.pem"
}

restart() { stop-agent "$1" && start-agent "$1"; }
listens() { on c ss -Hltn "sport = $1" | grep -q .; }

# start_mock: runs notify-mock.pl on port 8080. accepted SERVICE: the bodies that this service has
# accepted.
MOCK=http://10.0.0.10:8080
start_mock() {
  on c perl "$(dirname "${BASH_SOURCE[0]}")/notify-mock.pl" $BOARD &
  MOCK_PID=$!
  wait_until 5 listens 8080 || give_up "the mock does not start"
}
stop_mock() { kill $MOCK_PID; }
accepted() { cat "$BOARD/$1.accepted" 2>/dev/null; }
has_accepted() { accepted "$1" | grep -q -- "$2"; }

# tested TABLE_LINE…: runs `notify test` on r3 for one receiver, and prints "ok" or the error.
tested() {
  printf '%s\n' 'roles = ["real-server"]' 'address = "10.0.0.23"' 'node = "r3"' '[[notify]]' "$@" >"$SCRATCH/tested.toml"
  on r3 lvs-agent --config "$SCRATCH/tested.toml" notify test --json | jq -r '.[0].error // "ok"'
}
# expect_notify_test NAME PATTERN TABLE_LINE…
expect_notify_test() {
  local result && result=$(tested "${@:3}")
  expect "$1: $result" grep -qE -- "$2" <<<"$result"
}
