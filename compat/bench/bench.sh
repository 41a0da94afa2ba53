#!/usr/bin/env bash
# Memory, start, CreateTopics and large clusters: kraftd beside Java's controller, in one run.
# Exits with 1 if a measure of this run misses its target in Targets.java.
#   WHAT="idle start create scale"      the benchmarks; also failover, quorum-create (3 voters),
#                           fencing, heartbeats, creates (1 and 3 voters), tls, logins, http,
#                           answers (status, history, can-stop, plan and the audit log),
#                           handshakes (new connections with TLS, and with a SCRAM login),
#                           leaders (the last new leader, with 30 and 300 brokers),
#                           pages (the status page around the failure of a broker),
#                           reads (a client reads its own admin write at a real broker),
#                           roll (a rolling restart of 30 mock brokers),
#                           return (all brokers return after a power cut; SCALE="50000 1000000"),
#                           watch (the cost of looking for sick brokers),
#                           large (300 brokers, ACLs, HTTP, the start and the shutdown guard)
#   SCALE="10000 100000 1000000"        partitions of the large clusters; without it failover runs
#                           on an empty one
#   BROKERS=30              their brokers; only answers works with another number, and return
#                           with a rising list ("30 300")
#   VOTERS="1 3"            the sizes of the quorum in roll (1) and creates (1 3)
#   LOADS="1 flood write"   only these loads: of creates 1, 16, 64 (clients) and batches; of
#                           heartbeats default, flood, idle and write (both with 1,000 fetchers)
#   REPEATS=3               starts of each controller; figures are medians
#   IDLE_SECONDS=20         how long each is watched when idle
#   CREATES=500             topics that are created one by one
#   MAKES="kraftd java tuned"   the controllers to measure; tuned is Java without its linger
#   BROKER_SETTINGS="k=v k=v"   for the broker of failover
#   ROUNDS=20               how often each leader is lost; in roll, the restarts (30)
#   TOPICS=10000            topics that 64 clients create
#   SECONDS_EACH=10         how long each load of heartbeats, creates, http and answers runs
#   RECORD=1                adds these measures to compat/bench/bench.tsv as one more round
#   KEEP=1                  keeps the servers' directories and logs
#   WORK=dir                scratch, on the disk that is to be measured (target/bench)
#   KRAFTD=program          another binary
#   GENERATE=program        another build of the generator of large clusters
#   CROWD=program           another build of the mock brokers of return
#   FLOOR=program           another build of the server that only writes, syncs and responds
set -euo pipefail
cd "$(dirname "$0")/../.."
# Commas separate the words of a list too, because they need no quotes.
for name in WHAT SCALE VOTERS BROKERS LOADS MAKES; do
  words=${!name:-}
  declare "$name=${words//,/ }"
done
for name in SCALE VOTERS BROKERS REPEATS IDLE_SECONDS CREATES ROUNDS TOPICS SECONDS_EACH; do
  if [[ $name =~ SCALE|VOTERS|BROKERS ]]; then
    pattern='^[0-9 ]+$' expected='numbers in digits only, separated by spaces'
  else
    pattern='^[1-9][0-9]*$' expected='a positive number, in digits only'
  fi
  [[ ${!name:-1} =~ $pattern ]] || { echo "$name=${!name} must be $expected." >&2; exit 2; }
done
target=${CARGO_TARGET_DIR:-target}
kraftd=$(realpath "${KRAFTD:-$target/release/kraftd}")
generate=$(realpath "${GENERATE:-$target/release/examples/generate}")
[ -x "$kraftd" ] || { echo "$kraftd is no program: use \`make bench\`, or correct KRAFTD." >&2; exit 1; }
compat/jars.sh 4.4.0
jars=$PWD/compat/java/jars/4.4.0
mkdir -p "${WORK:-$target/bench}"
work=$(mktemp -d "$(realpath "${WORK:-$target/bench}")/run.XXXXXX")
if [ -n "${KEEP:-}" ]; then
  echo "Everything is kept in $work."
else
  trap 'rm -rf "$work"' EXIT
fi
trap 'exit 130' INT
trap 'exit 143' TERM

javac -nowarn -d "$work/classes" -cp "$jars/*" compat/bench/*.java
load_before=$(cut -d' ' -f1 /proc/loadavg)
# shellcheck disable=SC2086 # the measures are words
java -Xmx512m -XX:+UseSerialGC -Dorg.slf4j.simpleLogger.defaultLogLevel=error \
  "-Dlog4j2.configurationFile=$PWD/compat/java/conf/log4j2-tools.properties" \
  "-Drepeats=${REPEATS:-3}" "-Didle.seconds=${IDLE_SECONDS:-20}" "-Dcreates=${CREATES:-500}" \
  "-Dscale=${SCALE:-10000 100000 1000000}" "-Dfailover.scale=${SCALE:-}" \
  "-Dfencing.scale=${SCALE:-100000 1000000}" "-Dhttp.scale=${SCALE:-1000000}" \
  "-Droll.scale=${SCALE:-100000 1000000}" "-Dvoters=${VOTERS:-1}" "-Drestarts=${ROUNDS:-30}" \
  "-Drounds=${ROUNDS:-20}" "-Dtopics=${TOPICS:-10000}" "-Dseconds=${SECONDS_EACH:-10}" \
  "-Dmakes=${MAKES:-kraftd java tuned}" "-Dbroker.settings=${BROKER_SETTINGS:-}" \
  "-Dcreates.voters=${VOTERS:-1 3}" "-Dloads=${LOADS:-}" \
  "-Dreturn.scale=${SCALE:-50000 1000000}" "-Dreturn.brokers=${BROKERS:-30 300}" \
  "-Dcrowd=$(realpath -m "${CROWD:-$target/release/examples/crowd}")" \
  "-Dfloor=$(realpath -m "${FLOOR:-$target/release/examples/floor}")" \
  "-Dkeep=${KEEP:+true}" -cp "$work/classes:$jars/*" kraftd.bench.Bench \
  "$kraftd" "$generate" "$jars" "$PWD/compat/java/conf" "$work" "$work/rows.tsv" \
  ${WHAT:-idle start create scale}
load_after=$(cut -d' ' -f1 /proc/loadavg)

build=$("$kraftd" --version)
machine="$(nproc) x $(sed -n 's/^model name[^:]*: //p' /proc/cpuinfo | head -n 1)"
echo
echo "$build: $kraftd ($(($(stat -c %s "$kraftd") / 1000)) kB); Java is Kafka 4.4.0"
echo "Java's heap: 512 MB, scale 1 GB, voters 2 GB, from 500,000 partitions on 4 GB"
echo "machine: $machine; load1 $load_before before, $load_after after"
echo "expected: an estimate of the floor; times: kraftd's lead over the better Java;"
echo "target: a miss fails this run. The files in compat/bench explain each measure."
echo
# `times` and the targets compare with the better of Java's two figures.
misses=$work/misses.txt awk -F'\t' 'BEGIN { line = "%-46s %-12s %16s %10s %10s %10s %9s  %s\n"
    printf line, "measure", "unit", "expected", "kraftd", "Java", "tuned", "times", "target" }
  { more = $2 ~ /\/s$/
    java = $5 == "-" || ($6 != "-" && (more ? $6 + 0 > $5 + 0 : $6 + 0 < $5 + 0)) ? $6 : $5
    better = more ? $4 : java
    worse = more ? java : $4
    ratio = better + 0 > 0 && worse + 0 > 0 ? sprintf("%.1f", better / worse) : ""
    target = $7
    has_target = split($7, words, " ") > 1
    if (has_target && ($4 == "-" || (words[2] == "Java" && java == "-"))) {
      target = target "  not measured"
    } else if (has_target) {
      limit = words[2] != "Java" ? words[2] : words[3] == "*" ? java * words[4] : java / words[4]
      met = words[1] == ">" ? $4 + 0 > limit + 0 : $4 + 0 < limit + 0
      target = target (met ? "  met" : "  MISSED")
      if (!met) {
        beside = words[2] == "Java" ? " (Java: " java ")" : ""
        printf "%s is %s %s, but must be %s%s.\n", $1, $4, $2, $7, beside > ENVIRON["misses"]
      }
    }
    printf line, $1, $2, $3, $4, $5, $6, ratio, target }' "$work/rows.tsv"

if [ -n "${RECORD:-}" ]; then
  file=compat/bench/bench.tsv
  awk -v OFS='\t' -v head="$build	$machine	$load_before-$load_after" '{ print head, $0 }' "$work/rows.tsv" >> "$file"
  echo
  echo "Recorded in $file."
fi

if [ -s "$work/misses.txt" ]; then
  printf '\nMissed targets:\n' >&2
  cat "$work/misses.txt" >&2
  exit 1
fi
