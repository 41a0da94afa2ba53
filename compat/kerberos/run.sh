#!/usr/bin/env bash
# Runs a command, by default the tests in main.rs, beside a Kerberos server (KDC) on 127.0.0.1 with a
# database of its own: realm TEST.LOCAL, the principals kafka/localhost and al/host1.
set -euo pipefail
cd "$(dirname "$0")/../.."
export PATH=$PATH:/usr/sbin
compat/jars.sh 4.4.0

dir=$(mktemp -d)
stop() {
  [ ! -s "$dir/kdc.pid" ] || kill "$(cat "$dir/kdc.pid")" || :
  rm -rf "$dir"
}
trap stop EXIT

javac -d "$dir/classes" -cp "compat/java/jars/4.4.0/*" compat/kerberos/Tokens.java

port=$((20000 + RANDOM % 10000))
while (: < "/dev/tcp/127.0.0.1/$port") 2> /dev/null; do port=$((port + 1)); done

cat > "$dir/krb5.conf" <<END
[libdefaults]
  default_realm = TEST.LOCAL
  dns_lookup_kdc = false
  dns_lookup_realm = false
  dns_canonicalize_hostname = false
  rdns = false
[realms]
  TEST.LOCAL = {
    kdc = 127.0.0.1:$port
  }
[domain_realm]
  localhost = TEST.LOCAL
END
cat > "$dir/kdc.conf" <<END
[kdcdefaults]
  kdc_listen = 127.0.0.1:$port
  kdc_tcp_listen = 127.0.0.1:$port
[realms]
  TEST.LOCAL = {
    database_name = $dir/principal
    key_stash_file = $dir/stash
  }
[logging]
  kdc = FILE:$dir/kdc.log
END
export KRB5_CONFIG=$dir/krb5.conf KRB5_KDC_PROFILE=$dir/kdc.conf

kdb5_util create -s -r TEST.LOCAL -P "$RANDOM$RANDOM$RANDOM" > /dev/null 2>&1
for principal in kafka/localhost al/host1; do
  kadmin.local -q "addprinc -randkey $principal" > /dev/null 2>&1
  kadmin.local -q "ktadd -k $dir/${principal%/*}.keytab $principal" > /dev/null
done
krb5kdc -r TEST.LOCAL -P "$dir/kdc.pid"

# The variables that kraftd sets for itself, and a ticket cache that is deleted at the end.
export KERBEROS_DIR=$dir KRB5_KTNAME=FILE:$dir/kafka.keytab KRB5_CLIENT_KTNAME=FILE:$dir/kafka.keytab
export KRB5CCNAME=MEMORY:kraftd KRB5RCACHENAME=file2:$dir/replays
if [ $# -gt 0 ]; then
  "$@"
else
  cargo test --features gssapi --test kerberos
fi
