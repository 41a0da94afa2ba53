#!/usr/bin/env bash
# Re-records everything under fixtures/ from real Kafka processes and rewrites the manifest.
#   compat/record.sh             all of it
#   compat/record.sh storage     only the transcripts of the storage tool
#   compat/record.sh answers     only the answers to tables of requests
#   compat/record.sh quotas      only the traces of the controller mutation quota
#   compat/record.sh directories only the directories of formatted/ and lived/
#   compat/record.sh full        only the directories of full/
#   compat/record.sh example     only the directory of the README's examples (2 minutes)
#   compat/record.sh batches     only the batches of each codec
#   compat/record.sh traffic     only the traffic of brokers and voters with controllers (25 minutes)
#   compat/record.sh quorum      only the traffic of voter changes (1 minute)
#   compat/record.sh records     only Java's encoding of records
#   compat/record.sh config      only Java's keys and its checks of configurations
#   compat/record.sh levels      only what Java answers and writes at each metadata.version
#   compat/record.sh authorizer  only what Java's authorizer decides
#   compat/record.sh oauth       only the results of OAUTHBEARER logins
#   compat/record.sh secure      only what Java answers to logins on secure listeners
#   compat/record.sh log-ends    only what brokers answer about the ends of their logs
#   compat/record.sh diverged    only how brokers describe configs that differ from the metadata
#   compat/record.sh mistakes    only what mistakes on a voter do to Java's quorum
#   compat/record.sh tls         only the chains and stores that Java accepts (needs openssl 3)
#   compat/record.sh manifest    only the manifest
set -euo pipefail
cd "$(dirname "$0")/.."
what=${1:-all}
jars=compat/java/jars
classes=compat/java/target/classes

releases="3.9.2 4.0.2 4.1.2 4.2.1 4.3.1 4.4.0"

compat/jars.sh $releases
compat/classes.sh

if [ "$what" = all ] || [ "$what" = storage ]; then
  java -Xmx128m -cp "$classes" kraftd.compat.StorageToolRecorder "$PWD/$jars/4.4.0" \
    "$PWD/compat/java/conf/log4j2-tools.properties" fixtures/4.4.0/storage-tool/*.txt
fi

if [ "$what" = all ] || [ "$what" = answers ]; then
  java -Xmx256m -cp "$classes:$jars/4.4.0/*" kraftd.compat.AnswerRecorder "$PWD/$jars/4.4.0" \
    "$PWD/compat/java/conf" fixtures/4.4.0/answers/*.tsv
fi

if [ "$what" = all ] || [ "$what" = quotas ]; then
  java -Xmx128m -cp "$classes:$jars/4.4.0/*" kraftd.compat.QuotaRecorder fixtures/4.4.0/quotas
fi

if [ "$what" = all ] || [ "$what" = directories ]; then
  for version in $releases; do
    java -Xmx256m -cp "$classes:$jars/$version/*" kraftd.compat.DirectoryRecorder \
      "$PWD/$jars/$version" "$PWD/compat/java/conf" "fixtures/$version"
  done
fi

if [ "$what" = all ] || [ "$what" = full ]; then
  for version in $releases; do
    java -Xmx128m -cp "$classes:$jars/$version/*" kraftd.compat.FullRecorder \
      "$PWD/$jars/$version" "$PWD/compat/java/conf" "fixtures/$version"
  done
fi

if [ "$what" = all ] || [ "$what" = example ]; then
  java -Xmx128m -cp "$classes:$jars/4.4.0/*" kraftd.compat.ExampleRecorder "$PWD/$jars/4.4.0" \
    "$PWD/$jars/3.9.2" "$PWD/compat/java/conf" fixtures/4.4.0/example
fi

if [ "$what" = all ] || [ "$what" = batches ]; then
  java -Xmx128m -cp "$classes:$jars/4.4.0/*" kraftd.compat.BatchRecorder fixtures/4.4.0/batches
fi

if [ "$what" = all ] || [ "$what" = traffic ]; then
  for version in $releases; do
    java -Xmx160m -cp "$classes:$jars/$version/*" kraftd.compat.TrafficRecorder \
      "$PWD/$jars/$version" "$PWD/compat/java/conf" "fixtures/$version/traffic" broker,voter
  done
fi

if [ "$what" = all ] || [ "$what" = traffic ] || [ "$what" = quorum ]; then
  java -Xmx160m -cp "$classes:$jars/4.4.0/*" kraftd.compat.TrafficRecorder \
    "$PWD/$jars/4.4.0" "$PWD/compat/java/conf" fixtures/4.4.0/traffic quorum
fi

if [ "$what" = all ] || [ "$what" = records ]; then
  java -Xmx128m -cp "$classes:$jars/4.4.0/*" kraftd.compat.RecordRecorder fixtures/4.4.0/records
fi

if [ "$what" = all ] || [ "$what" = config ]; then
  KRAFTD_RECORD=env.example java -Xmx256m -cp "$classes:$jars/4.4.0/*" \
    kraftd.compat.ConfigRecorder fixtures/4.4.0/config 2> /dev/null
  KRAFTD_RECORD=env.example java -Xmx256m -cp "$classes:$jars/3.9.2/*" kraftd.compat.ConfigRecorder \
    --verdicts fixtures/4.4.0/config/decisions.txt fixtures/3.9.2/config/verdicts.tsv 2> /dev/null
  java -Xmx128m -cp "$classes:$jars/4.4.0/*" kraftd.compat.PatternRecorder \
    fixtures/4.4.0/config/patterns.tsv 2000
  java -Xmx128m -cp "$classes:$jars/4.4.0/*" kraftd.compat.JaasRecorder \
    fixtures/4.4.0/config/jaas-files.tsv
fi

if [ "$what" = all ] || [ "$what" = levels ]; then
  java -Xmx256m "-Dlog4j2.configurationFile=$PWD/compat/java/conf/log4j2-tools.properties" \
    -cp "$classes:$jars/4.4.0/*" kraftd.compat.LevelRecorder fixtures/4.4.0/levels/outcomes.tsv \
    600000
  java -Xmx256m "-Dlog4j2.configurationFile=$PWD/compat/java/conf/log4j2-tools.properties" \
    -cp "$classes:$jars/4.4.0/*" kraftd.compat.LevelRecorder fixtures/4.4.0/levels/sessions.tsv \
    2000 7 22 25 33
  java -Xmx256m "-Dlog4j2.configurationFile=$PWD/compat/java/conf/log4j2-tools.properties" \
    -cp "$classes:$jars/4.4.0/*" kraftd.compat.LevelRecorder fixtures/4.4.0/levels/downgrade.tsv \
    "600000;leader.imbalance.check.interval.seconds=1" 26 33
  java -Xmx256m "-Dlog4j2.configurationFile=$PWD/compat/java/conf/log4j2-tools.properties" \
    -cp "$classes:$jars/4.4.0/*" kraftd.compat.LevelRecorder fixtures/4.4.0/levels/directories.tsv \
    600000 22 33
fi

if [ "$what" = all ] || [ "$what" = authorizer ]; then
  java -Xmx128m "-Dlog4j2.configurationFile=$PWD/compat/java/conf/log4j2-tools.properties" \
    -cp "$classes:$jars/4.4.0/*" kraftd.compat.AuthorizerRecorder \
    fixtures/4.4.0/authorizer/decisions.tsv
fi

if [ "$what" = all ] || [ "$what" = oauth ]; then
  java -Xmx128m "-Dlog4j2.configurationFile=$PWD/compat/java/conf/log4j2-tools.properties" \
    -cp "$classes:$jars/4.4.0/*" kraftd.compat.OAuthRecorder fixtures/4.4.0/oauth/bearer.tsv
fi

if [ "$what" = all ] || [ "$what" = secure ]; then
  COMPAT_CONTROLLER=java SECURE_CASES=record cargo test --test compat -- secure::cases
fi

if [ "$what" = all ] || [ "$what" = log-ends ]; then
  COMPAT=full LOG_ENDS=record cargo test --test compat -- log_ends::files
fi

if [ "$what" = all ] || [ "$what" = diverged ]; then
  for version in 3.9.2 4.4.0; do
    DESCRIPTIONS=record KAFKA=$version cargo test --test compat -- diverged::
  done
fi

if [ "$what" = all ] || [ "$what" = mistakes ]; then
  MISTAKES=record make system-tests S=config_errors GROUP=suite KAFKA=4.4.0
  MISTAKES=record make system-tests S=config_errors GROUP=suite KAFKA=3.9.2
fi

if [ "$what" = all ] || [ "$what" = tls ]; then
  compat/jars.sh bouncycastle
  path="$classes:$jars/4.4.0/*:$jars/bouncycastle/*"
  javac -proc:none -d "$classes" -cp "$path" compat/java/src/tls/*.java
  java -Xmx256m "-Dlog4j2.configurationFile=$PWD/compat/java/conf/log4j2-tools.properties" \
    -cp "$path" tls.TlsRecorder fixtures/4.4.0/tls
fi

# The manifest: one line a file, with what wrote it.
made_by() {
  case $1 in
    */storage-tool/*) echo "kafka.tools.StorageTool with the arguments in the file" ;;
    */formatted/*) echo "kafka.tools.StorageTool format, by kraftd.compat.DirectoryRecorder" ;;
    */lived/*) echo "kafka.Kafka as the controller, by kraftd.compat.DirectoryRecorder" ;;
    */full/*) echo "kafka.Kafka as the controller, by kraftd.compat.FullRecorder" ;;
    */example/*) echo "kafka.Kafka as the controller, by kraftd.compat.ExampleRecorder" ;;
    */answers/*) echo "a controller formatted --standalone with one broker, asked by kraftd.compat.AnswerRecorder" ;;
    */authorizer/*) echo "StandardAuthorizer and CidrUtils, asked by kraftd.compat.AuthorizerRecorder" ;;
    */oauth/*) echo "the OAUTHBEARER classes of kafka-clients, called by kraftd.compat.OAuthRecorder" ;;
    */tls/*) echo "SslFactory of kafka-clients, called by tls.TlsRecorder" ;;
    */secure/*) echo "kafka.Kafka as the controller, asked by compat/secure/cases" ;;
    */log-ends.tsv) echo "kafka.Kafka as brokers, asked by compat/brokers/log_ends" ;;
    */diverged/*) echo "kafka.Kafka as a broker, asked by compat/broker_metadata/descriptions.rs" ;;
    */quorum-mistakes.tsv) echo "kafka.Kafka as controllers and brokers, watched by compat/config_errors" ;;
    */levels/*) echo "controllers formatted at each metadata.version, asked by kraftd.compat.LevelRecorder" ;;
    */batches/*) echo "org.apache.kafka.common.record.internal.MemoryRecords, by kraftd.compat.BatchRecorder" ;;
    */traffic/*) echo "kafka.Kafka as controllers and brokers, through kraftd.compat.TrafficRecorder" ;;
    */records/image.tsv) echo "kraftd's own list, given to kraftd.compat.RecordRecorder" ;;
    */quotas/*) echo "ControllerMutationQuotaManager, asked by kraftd.compat.QuotaRecorder" ;;
    */records/*) echo "MetadataRecordSerde and MetadataImage, asked by kraftd.compat.RecordRecorder" ;;
    */jaas-files.tsv) echo "JaasContext and the JDK's LoginContext, called by kraftd.compat.JaasRecorder" ;;
    */patterns.tsv) echo "ClientMetricsConfigs, asked by kraftd.compat.PatternRecorder" ;;
    */config/*) echo "kafka.server.KafkaConfig, asked by kraftd.compat.ConfigRecorder" ;;
    *) echo "compat/record.sh" ;;
  esac
}
{
  printf 'file\tkafka\tmade by\tsha256\n'
  find fixtures -type f -path 'fixtures/[0-9]*' | LC_ALL=C sort | while read -r file; do
    version=${file#fixtures/}
    printf '%s\t%s\t%s\t%s\n' "${file#fixtures/}" "${version%%/*}" "$(made_by "$file")" \
      "$(sha256sum "$file" | cut -d' ' -f1)"
  done
} > fixtures/MANIFEST.tsv
