#!/usr/bin/env bash
# Runs Kafka's own integration tests with kraftd as every controller: `suite.sh BINARY LIST`.
# kafka-suite/README.md explains the lists and the variables T, JOBS, OUT and RETRY.
set -euo pipefail
cd "$(dirname "$0")/.."
list=${2%.*}
# One JVM for each of two cores. A method computes for up to 20 s, and Kafka fails it after 60 s.
jvms=(--jobs "${JOBS:-2}")
# Most classes of quick.txt cost less than the start of a JVM.
[ "$list" != quick ] || jvms+=(--share-jvms)
python3 -B compat/kafka-suite/test_runner.py --quiet
exec compat/kafka-suite/run-suite --controller-cmd "$(realpath "$1") {config}" \
  --tests "compat/kafka-suite/$list.txt" --filter "${T:-}" "${jvms[@]}" \
  --out "${OUT:-target/kafka-suite/$list}" --retry "${RETRY:-1}" --prune
