//! An API server of Kubernetes on loopback, with secrets in the namespace `ns` and a service
//! account that may read only those. With `STRIMZI=full` it is a real `kube-apiserver`, otherwise a
//! thread that passes the same tests.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use super::ports::free_port;
use super::process::{Ended, Server, run};
use super::stores::{Ca, openssl};
use super::tls::certificate;
use super::wait::until;

const TOKEN: &str = "hush-token";

pub(crate) struct Api {
    dir: PathBuf,
    host: &'static str,
    port: u16,
    /// `kube-apiserver` and `etcd`, if it is real.
    servers: Vec<Server>,
}

impl Api {
    /// Keeps its files in a new folder of `parent`.
    #[track_caller]
    pub(crate) fn start(parent: &Path) -> Self {
        let dir = parent.join("kubernetes");
        fs::create_dir(&dir).expect("a writable directory");
        let mut api = Self {
            dir,
            host: "localhost",
            port: free_port(),
            servers: Vec::new(),
        };
        match std::env::var("STRIMZI").as_deref() {
            Ok("full") => api.start_real(),
            _ => api.start_thread(),
        }
        api
    }

    fn start_real(&mut self) {
        let key = self.dir.join("account.key").display().to_string();
        openssl(&["genrsa", "-out", &key, "2048"]);
        self.write("admins", "admin-token,admin,1,system:masters\n");
        let [etcd, peers] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
        let port = self.port;
        for line in [
            format!(
                "etcd --data-dir=etcd --unsafe-no-fsync --listen-client-urls={etcd} \
                 --advertise-client-urls={etcd} --listen-peer-urls={peers} \
                 --initial-advertise-peer-urls={peers} --initial-cluster=default={peers}"
            ),
            format!(
                "kube-apiserver --etcd-servers={etcd} --bind-address=127.0.0.1 \
                 --secure-port={port} \
                 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none --cert-dir=. \
                 --token-auth-file=admins --authorization-mode=RBAC --service-account-issuer=local \
                 --service-account-key-file=account.key \
                 --service-account-signing-key-file=account.key"
            ),
        ] {
            let (program, words) = line.split_once(' ').expect("arguments");
            let mut command = Command::new(program);
            command.current_dir(&self.dir).args(words.split(' '));
            self.servers.insert(0, Server::start(program, &mut command));
        }
        self.host = "127.0.0.1";
        until("kube-apiserver is ready", Duration::from_secs(120), || {
            self.try_kubectl("get --raw /readyz").code == Some(0)
        });
        self.kubectl("create namespace ns");
        self.kubectl("create serviceaccount pod");
        self.kubectl("create role read --verb=get --resource=secrets");
        self.kubectl("create rolebinding read --role=read --serviceaccount=ns:pod");
        self.write("token", &self.kubectl("create token pod"));
        fs::copy(self.dir.join("apiserver.crt"), self.dir.join("ca.pem")).expect("written");
    }

    fn try_kubectl(&self, words: &str) -> Ended {
        let server = format!("--server=https://127.0.0.1:{}", self.port);
        let login = "--kubeconfig=/dev/null --certificate-authority=apiserver.crt \
                     --token=admin-token --namespace=ns --cache-dir=cache";
        let mut kubectl = Command::new("kubectl");
        kubectl.current_dir(&self.dir).arg(server);
        run(kubectl.args(login.split(' ')).args(words.split(' ')))
    }

    #[track_caller]
    fn kubectl(&self, words: &str) -> String {
        let ended = self.try_kubectl(words);
        assert_eq!(ended.code, Some(0), "kubectl {words}: {ended:?}");
        ended.out
    }

    /// The thread ends with the test process.
    fn start_thread(&self) {
        let pem = Ca::new(&self.dir, "ca").issue("api");
        let key = PrivateKeyDer::from_pem_file(&pem).expect("a key");
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("known versions")
            .with_no_client_auth();
        let config = Arc::new(
            config
                .with_single_cert(vec![certificate(&pem)], key)
                .expect("a pair"),
        );
        self.write("token", TOKEN);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port)).expect("a free port");
        let dir = self.dir.clone();
        thread::spawn(move || {
            for tcp in listener.incoming().flatten() {
                drop(respond(&config, tcp, &dir));
            }
        });
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.join(name), text).expect("a writable directory");
    }

    /// Creates or replaces a secret.
    #[track_caller]
    pub(crate) fn put(&self, name: &str, data: &[(&str, &str)]) {
        let data: BTreeMap<_, _> = data
            .iter()
            .map(|(key, text)| (key, STANDARD.encode(text)))
            .collect();
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data});
        self.write(&format!("{name}.json"), &secret.to_string());
        if !self.servers.is_empty() {
            self.kubectl(&format!("apply --validate=false -f {name}.json"));
        }
    }

    /// The same for a file with a key and its certificate.
    #[track_caller]
    pub(crate) fn put_pem(&self, name: &str, pem: &Path) {
        let text = fs::read_to_string(pem).expect("openssl wrote it");
        let (key, chain) = text.split_at(text.find("-----BEGIN CERT").expect("a certificate"));
        self.put(name, &[("node.key", key), ("node.crt", chain)]);
    }

    /// Gives a command the variables of a pod, and no other way to a cluster.
    pub(crate) fn enter_pod<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command
            .env("KUBERNETES_SERVICE_HOST", self.host)
            .env("KUBERNETES_SERVICE_PORT", self.port.to_string())
            .env(
                "KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN",
                self.dir.join("token"),
            )
            .env("KUBERNETES_CERTS_CA_FILE", self.dir.join("ca.pem"))
            .env("KUBERNETES_AUTH_TRYKUBECONFIG", "false")
            .env("NO_PROXY", self.host)
    }
}

fn respond(config: &Arc<ServerConfig>, tcp: TcpStream, dir: &Path) -> io::Result<()> {
    let connection = ServerConnection::new(Arc::clone(config)).map_err(io::Error::other)?;
    let mut stream = BufReader::new(StreamOwned::new(connection, tcp));
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head)? > 0 {}
    let path = head.split(' ').nth(1).unwrap_or_default();
    let secret = match path.strip_prefix("/api/v1/namespaces/ns/secrets/") {
        _ if !head.contains(&format!(": Bearer {TOKEN}\r\n")) => Err(401),
        None => Err(403),
        Some(name) => fs::read_to_string(dir.join(format!("{name}.json"))).map_err(|_| 404),
    };
    let (status, body) = secret.map_or_else(|status| (status, String::new()), |body| (200, body));
    let head = format!("Connection: close\r\nContent-Length: {}", body.len());
    write!(
        stream.get_mut(),
        "HTTP/1.1 {status} \r\n{head}\r\n\r\n{body}"
    )?;
    stream.get_mut().flush()
}
