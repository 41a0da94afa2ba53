#!/usr/bin/env bash
# Downloads the jars of the named Kafka releases to compat/java/jars/NAME with Maven, once. The
# folder is renamed when complete, so an interrupted run can be repeated.
set -euo pipefail
cd "$(dirname "$0")/java"
command -v java >/dev/null || { echo "kraftd's compat tests need a JDK 25 or newer: 'java' is not in PATH." >&2; exit 1; }
command -v javac >/dev/null || { echo "kraftd's compat tests need a JDK 25 or newer: 'javac' is not in PATH (a JRE is not enough)." >&2; exit 1; }
command -v mvn >/dev/null || { echo "kraftd's compat tests need Maven to fetch Kafka's jars: 'mvn' is not in PATH." >&2; exit 1; }
# Maven does not live long enough for the optimising compiler to pay off.
export MAVEN_OPTS="-XX:TieredStopAtLevel=1 ${MAVEN_OPTS:-}"
mkdir -p jars
exec 9>jars/.lock
flock 9
for name in "$@"; do
  if [ -d "jars/$name" ] && [ ! "$name/pom.xml" -nt "jars/$name" ]; then
    continue
  fi
  rm -rf "jars/$name" "jars/$name.part"
  pom=$name/pom.xml
  if [ ! -f "$pom" ]; then
    # A release without a folder has the dependencies of the newest release with one.
    newest=$(printf '%s\n' [0-9]* | sort -V | tail -1)
    pom=target/pom-$name.xml
    mkdir -p target
    sed "s/${newest//./\\.}</$name</" "$newest/pom.xml" >"$pom"
  fi
  mvn -q -B -Dstyle.color=never -f "$pom" dependency:copy-dependencies -DincludeScope=runtime \
    -DoutputDirectory="$PWD/jars/$name.part" 2>&1 | sed 's/\x1b\[0m//g' \
    || { echo "Maven cannot fetch the jars of $name: check the release's number and the network." >&2; exit 1; }
  mv "jars/$name.part" "jars/$name"
  touch "jars/$name"
done
