#!/usr/bin/env bash
# Three kraftd controllers, three real Kafka brokers and an observer with the status page. Walks
# through a failover, a broker's crash, a power cut and a deleted topic, and then stays up until
# Ctrl-C (STAY=no ends at once). Everything happens in a temporary directory and on free ports;
# nothing is left when this ends, however it ends.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
release=4.4.0
kraftd=${KRAFTD:-${CARGO_TARGET_DIR:-$root/target}/debug/kraftd}
jars=$root/compat/java/jars/$release
limit_seconds=120
dir=''
# The process of each node by its id; 8 is a producer, and 9 the observer.
pids=()

fail() {
  echo "$1" >&2
  exit 1
}

# Stops a server's process group: SIGTERM first, SIGKILL after a timeout.
stop() {
  local end=$((SECONDS + 20))
  kill -- "-$1" 2> /dev/null || true
  while kill -0 -- "-$1" 2> /dev/null && [ "$SECONDS" -lt "$end" ]; do sleep 0.1; done
  kill -9 -- "-$1" 2> /dev/null || true
  wait "$1" 2> /dev/null || true
}

clean_up() {
  local code=$?
  trap - EXIT INT TERM HUP
  if [ "$code" -ne 0 ] && [ -n "$dir" ]; then
    for log in "$dir"/*.log; do
      [ -s "$log" ] && { echo "--- last lines of ${log##*/}"; tail -n 15 "$log"; } >&2
    done
  fi
  # The brokers first: their controlled shutdown needs the controllers.
  for id in 8 11 12 9 1 2 3; do [ -z "${pids[id]:-}" ] || stop "${pids[id]}"; done
  [ -z "$dir" ] || rm -rf "$dir"
  exit "$code"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
trap 'exit 129' HUP

listens() { (exec 3<> "/dev/tcp/127.0.0.1/$1") 2> /dev/null; }

# Seven free ports in a row, below the ephemeral range, so that no client takes one meanwhile.
free_ports() {
  local first port
  while first=$((20000 + RANDOM % 12000)); do
    for port in $(seq "$first" $((first + 6))); do listens "$port" && continue 2; done
    break
  done
  echo "$first"
}

# until_true WHAT PID CONDITION...: PID is the process that must make it true.
until_true() {
  local what=$1 pid=$2 end=$((SECONDS + limit_seconds))
  shift 2
  until "$@"; do
    kill -0 "$pid" 2> /dev/null || fail "Failed while waiting for \"$what\": the process exited."
    [ "$SECONDS" -lt "$end" ] || fail "Timed out after $limit_seconds s waiting for \"$what\"."
    sleep 0.1
  done
}

# java_main LOGGING HEAP_MB CLASS ARGUMENTS...
java_main() {
  java "-Xmx${2}m" -XX:+UseSerialGC -XX:TieredStopAtLevel=1 \
    "-Dlog4j2.configurationFile=$root/compat/java/conf/log4j2-$1.properties" \
    -cp "$jars/*" "${@:3}"
}

# start LOG COMMAND...: runs in the background in its own process group, so that after Ctrl-C
# clean_up stops the servers in order. $! is its process.
start() {
  set -m
  "${@:2}" > "$dir/$1" 2>&1 &
  set +m
}

step() { printf '\n== %s\n' "$1"; }

# tool SCRIPT CLASS ARGUMENTS...: prints the command line of Kafka's script and runs its class.
tool() {
  printf '\n$ %s.sh --bootstrap-server %s %s\n' "$1" "$brokers" "${*:3}"
  java_main tools 128 "org.apache.kafka.tools.$2" --bootstrap-server "$brokers" "${@:3}"
}

# show CODE ARGUMENTS...: prints a command of kraftd and runs it; it must exit with CODE.
show() {
  local code=0
  printf '\n$ kraftd %s\n' "${*:2}"
  "$kraftd" "${@:2}" || code=$?
  [ "$code" = "$1" ] || fail "That command exited with $code instead of $1."
}

succeeds() { "$kraftd" "$@" > /dev/null 2>&1; }
mentions() { grep -q "$1" <<< "$("$kraftd" "${@:2}" 2> /dev/null)"; }
leader() { "$kraftd" quorum --json | sed -n 's/.*"leaderId":\([0-9]\).*/\1/p' || true; }
has_reported() { (($(grep -c 'records sent' "$dir/load.log") >= $1)); }
has_other_leader() { [[ $(leader) == [!$1] ]]; }

start_controller() {
  start "controller-$1.log" "$kraftd" "$dir/$1.properties"
  pids[$1]=$!
}

start_broker() {
  start "broker-$1.log" java_main server 384 kafka.Kafka "$dir/$1.properties"
  pids[$1]=$!
}

until_healthy() { until_true "The cluster is healthy" "${pids[$1]}" succeeds status; }

[ -x "$kraftd" ] || fail "$kraftd is not built: \`make demo\` builds it and runs this."
echo "Kafka $release: fetched through Maven, once."
"$root/compat/jars.sh" "$release"
dir=$(mktemp -d "${TMPDIR:-/tmp}/kraftd-demo.XXXXXX")
first=$(free_ports)
page=127.0.0.1:$first
brokers=localhost:$((first + 4))
voters=1@localhost:$((first + 1)),2@localhost:$((first + 2)),3@localhost:$((first + 3))
export KRAFTD_BOOTSTRAP_CONTROLLER=${voters//?@/}
unset KRAFTD_COMMAND_CONFIG
cluster=$("$kraftd" random-uuid)

for id in 1 2 3 11 12 13; do
  if [ "$id" -le 3 ]; then
    own=(process.roles=controller "listeners=CONTROLLER://localhost:$((first + id))"
      kraftd.audit.records=true)
  else
    own=(process.roles=broker "listeners=PLAINTEXT://localhost:$((first + id - 7))"
      offsets.topic.num.partitions=1)
  fi
  printf '%s\n' "${own[@]}" "node.id=$id" controller.listener.names=CONTROLLER \
    "controller.quorum.voters=$voters" "log.dirs=$dir/$id" > "$dir/$id.properties"
  "$kraftd" format -c "$dir/$id.properties" -t "$cluster" > /dev/null
done

step "Three kraftd controllers, three Kafka $release brokers and an observer start"
for id in 1 2 3; do start_controller "$id"; done
for id in 11 12 13; do start_broker "$id"; done
start observer.log "$kraftd" observe --dir "$dir/observer" --http "$page"
pids[9]=$!
echo "The status page shows each step: http://$page"
for id in 11 12 13; do
  until_true "Broker $id starts" "${pids[id]}" grep -qs 'Kafka Server started' "$dir/broker-$id.log"
done
tool kafka-topics TopicCommand --create --topic orders --partitions 6 --replication-factor 3 \
  --config min.insync.replicas=2
tool kafka-topics TopicCommand --create --topic payments --replica-assignment 11:12,12:11 \
  --config min.insync.replicas=2
tool kafka-producer-perf-test ProducerPerformance --topic payments --num-records 1000 \
  --record-size 100 --throughput -1
tool kafka-topics TopicCommand --create --topic scratch --replica-assignment 12
printf '\n$ export KRAFTD_BOOTSTRAP_CONTROLLER=%s\n' "$KRAFTD_BOOTSTRAP_CONTROLLER"
until_healthy 11
show 0 status

old=$(leader)
step "Failover: the active controller, $old, gets kill -9"
kill -9 "${pids[old]}"
wait "${pids[old]}" 2> /dev/null || true
until_true "Another controller leads" "${pids[old % 3 + 1]}" has_other_leader "$old"
show 2 quorum
start_controller "$old"
until_healthy "$old"

step "Broker 12 gets kill -9 under load: how long does a producer with acks=all wait?"
start load.log java_main tools 128 org.apache.kafka.tools.ProducerPerformance \
  --bootstrap-server "$brokers" --topic orders --command-property acks=all --record-size 100 \
  --throughput 100 --num-records 800 --reporting-interval 1000
pids[8]=$!
until_true "The producer writes" "${pids[8]}" has_reported 3
kill -9 -- "-${pids[12]}"
wait "${pids[12]}" 2> /dev/null || true
wait "${pids[8]}" || fail "The producer has failed."
echo "The producer's maximum latency in each second; the Java controller would need up to 9 s to notice the crash:"
sed -n 's/.*, \([0-9.]*\) ms max latency\.$/  \1 ms/p' "$dir/load.log"

step "What is wrong, and since when?"
until_true "Broker 12 is fenced" "${pids[1]}" mentions Critical status
show 2 status

step "A power cut: broker 11, the last leader, loses the end of topic payments. kraftd elects broker 12"
kill -9 -- "-${pids[11]}"
wait "${pids[11]}" 2> /dev/null || true
truncate -s '<20000' "$dir"/11/payments-*/*.log
for id in 11 12; do start_broker "$id"; done
until_healthy 12
echo "The Java controller would elect broker 11, and broker 12 would truncate these messages too:"
grep -ho 'Electing broker 12 .* payments.*' "$dir"/controller-*.log

step "A client reduces the retention and deletes a topic: who did it, and how to undo it?"
tool kafka-configs ConfigCommand --alter --topic orders --add-config retention.ms=60000
tool kafka-topics TopicCommand --delete --topic payments
show 0 history --since 1h
show 0 history --topic payments --type topic --undo

[ "${STAY:-}" != no ] || exit 0
step "The cluster stays up until Ctrl-C. Open http://$page, or try in another terminal:"
echo "  export KRAFTD_BOOTSTRAP_CONTROLLER=$KRAFTD_BOOTSTRAP_CONTROLLER"
echo "  $kraftd status"
echo "Kafka's tools reach the brokers at $brokers."
trap 'exit 0' INT
wait "${pids[9]}"
