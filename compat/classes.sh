#!/usr/bin/env bash
# Compiles our own Java helpers against the newest release's jars, and writes a class-data archive
# for each named release, when they are not up to date. An archive halves the cost of a JVM's start;
# a JVM starts without it if it is missing or unusable.
set -euo pipefail
cd "$(dirname "$0")/java"
../jars.sh 4.4.0 "$@"
mkdir -p target
exec 9>target/.lock
flock 9
if [ ! -f target/helpers.jar ] || [ -n "$(find src jars/4.4.0 -newer target/helpers.jar -print -quit)" ]; then
  rm -rf target/classes target/helpers.jar
  javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -nowarn -proc:none -d target/classes \
    -cp "jars/4.4.0/*" src/kraftd/compat/*.java
  # An archive needs a class path of jars only.
  jar --create --file target/helpers.part -C target/classes .
  mv target/helpers.part target/helpers.jar
fi
for name in "$@"; do
  # The log also marks an attempt that failed, which is not repeated.
  log=target/$name.log
  if [ -f "$log" ] && [ -z "$(find target/helpers.jar conf "jars/$name" -newer "$log" -print -quit)" ]; then
    continue
  fi
  rm -rf "$log" "target/$name.jsa" target/warmup
  mkdir target/warmup
  if timeout -s KILL 120 java @conf/jvm.options -XX:ArchiveClassesAtExit=target/warmup/jsa \
    "-Dlog4j2.configurationFile=$PWD/conf/log4j2-server.properties" \
    "-Dlog4j.configuration=file:$PWD/conf/log4j-server.properties" \
    -cp "$PWD/target/helpers.jar:$PWD/jars/$name/*" kraftd.compat.Warmup "$PWD/target/warmup" \
    >target/warmup/log 2>&1 && [ -f target/warmup/jsa ]; then
    mv target/warmup/jsa "target/$name.jsa"
  fi
  mv target/warmup/log "$log"
  rm -rf target/warmup
done
