//! Starts of a controller as platforms do them: through a script that builds the command line of
//! the JVM as Kafka's does. Only `JAVA_HOME` decides between Java and kraftd.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use super::java::{java, strimzi_jars};
use super::kind::{CLUSTER_ID, Kind};
use super::kubernetes::Api;

/// Its arguments are options of the JVM.
const RUN_CLASS: &str = r#"set -e
if [ -z "$JAVA_HOME" ]; then JAVA=java; else JAVA=$JAVA_HOME/bin/java; fi
set -- "$JAVA" -server "$@" -Djava.awt.headless=true -Dkafka.logs.dir=logs -cp "$LIBS" $KAFKA_OPTS
"#;
const TARBALL: &str = r#"exec "$@" kafka.Kafka "$FILE""#;
const STRIMZI: &str = r#"cp "$FILE" "$FILE.copy"
"$@" kafka.tools.StorageTool format -t="$CLUSTER_ID" -r=4.4 -c="$FILE.copy" -g
rm -f "$LOG/quorum-state"
exec "$@" kafka.Kafka "$FILE.copy""#;

const JAAS_KEY: &str = "listener.name.controller.plain.sasl.jaas.config=";
/// The section that must lose against the listener's own.
const OTHER_SECTION: &str = "KafkaServer {
  org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=b user_a=b;
};";

/// What Strimzi writes with OAuth on a broker's listener and with its quota plugin.
const STRIMZI_LINES: &str = "config.providers=strimzienv,strimzisecrets
config.providers.strimzisecrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider
config.providers.strimzienv.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.strimzienv.param.allowlist.pattern=.*
listener.name.controller.ssl.keystore.key=${strimzisecrets:ns/controller-ID:node.key}
listener.name.controller.ssl.keystore.certificate.chain=${strimzisecrets:ns/controller-ID:node.crt}
listener.name.controller.ssl.truststore.certificates=${strimzisecrets:ns/trustbundle:*.crt}
ssl.endpoint.identification.algorithm=HTTPS
sasl.enabled.mechanisms=
metric.reporters=org.apache.kafka.common.metrics.JmxReporter
principal.builder.class=io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder
client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback
client.quota.callback.static.produce=1000000
client.quota.callback.static.storage.check-interval=0
client.quota.callback.static.kafka.admin.bootstrap.servers=localhost:1
transaction.state.log.min.isr=1
listener.name.harness.principal.builder.class=\
  org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

pub(crate) enum Platform {
    /// Kafka's scripts, with the logins of PLAIN in a JAAS file.
    Tarball,
    /// Strimzi's file and start sequence, with the PEM stores in secrets. Java runs its real
    /// plugins.
    Strimzi(Api),
}

impl Platform {
    /// Puts the certificates in `dir` into the secrets that the controllers read.
    pub(crate) fn strimzi(dir: &Path, controllers: &[i32]) -> Self {
        let api = Api::start(dir);
        let ca = fs::read_to_string(dir.join("ca.pem")).expect("a CA");
        api.put("trustbundle", &[("ca.crt", &ca), ("ca.password", "hush")]);
        for id in controllers {
            let name = format!("controller-{id}");
            api.put_pem(&name, &dir.join(format!("{name}.pem")));
        }
        Self::Strimzi(api)
    }

    /// Gives the controller listener the platform's name.
    pub(super) fn rename(&self, text: &str) -> String {
        match self {
            Self::Tarball => text.to_owned(),
            Self::Strimzi(_) => text
                .replace("CONTROLLER", "CONTROLPLANE-9090")
                .replace("name.controller.", "name.controlplane-9090."),
        }
    }

    /// A controller's configuration in the platform's form; it will be written to `path`.
    pub(super) fn controller_file(&self, id: i32, text: &str, path: &Path) -> String {
        let is_moved = |line: &&str| line.starts_with(JAAS_KEY) || line.contains("store.location=");
        let (moved, kept): (Vec<_>, Vec<_>) = text.lines().partition(is_moved);
        let kept = kept.join("\n");
        if let Self::Strimzi(_) = self {
            let lines = STRIMZI_LINES.replace("-ID", &format!("-{id}"));
            return self.rename(&format!("{kept}\n{lines}"));
        }
        let entry = &moved[0][JAAS_KEY.len()..];
        let file = format!("{OTHER_SECTION}\ncontroller.KafkaServer {{\n  {entry}\n}};\n");
        fs::write(path.with_extension("jaas"), file).expect("a writable directory");
        kept
    }

    /// `log` is the node's `__cluster_metadata-0`.
    pub(super) fn command(&self, kind: Kind, config: &Path, log: &Path) -> Command {
        let jvm = java("4.4.0", "server", "");
        let words: Vec<_> = jvm.get_args().collect();
        let [options @ .., _, jars, _] = &words[..] else {
            panic!("the command ends with -cp, the jars and the class");
        };
        let mut script = Command::new("sh");
        let (steps, jars) = match self {
            Self::Tarball => {
                let file = config.with_extension("jaas");
                let login = format!("-Djava.security.auth.login.config={}", file.display());
                script.env("KAFKA_OPTS", login);
                (TARBALL, jars.display().to_string())
            }
            Self::Strimzi(api) => {
                api.enter_pod(&mut script).env_remove("KAFKA_OPTS");
                (STRIMZI, format!("{}:{}", jars.display(), strimzi_jars()))
            }
        };
        script
            .args(["-c", &format!("{RUN_CLASS}{steps}"), "start"])
            .args(options);
        script.env("LIBS", jars).env("FILE", config).env("LOG", log);
        script.env("CLUSTER_ID", CLUSTER_ID).env_remove("JAVA_HOME");
        if kind == Kind::Kraftd {
            let home = config.with_file_name("kraftd-home");
            if fs::create_dir_all(home.join("bin")).is_ok() && !home.join("bin/java").exists() {
                symlink(env!("CARGO_BIN_EXE_kraftd"), home.join("bin/java")).expect("a link");
            }
            script.env("JAVA_HOME", home);
        }
        script
    }
}
