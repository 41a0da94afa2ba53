//! Certificates, and the key and trust stores that hold them: made by `openssl` and `keytool`.

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use rustls::pki_types::CertificateDer;

use super::process::run;
use super::tls::certificate;

/// The password of every store.
pub(crate) const PASSWORD: &str = "store-secret";
/// Long enough that kraftd does not warn of the expiry.
const DAYS: &str = "90";
/// Without it, `openssl req` reads the machine's own configuration.
const OPENSSL: &str = "[req]\ndistinguished_name=subject\n[subject]\n";
/// Only `openssl ca` can sign with dates of the past.
const SIGNER: &str = "[ca]\ndefault_ca=signer\n[signer]\nnew_certs_dir=DIR\ndatabase=DIR/signed\n\
    rand_serial=yes\ndefault_md=sha256\npolicy=names\ncopy_extensions=copyall\n\
    [names]\norganizationName=optional\ncommonName=supplied\n";

/// Values of `ssl.keystore.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Store {
    Jks,
    Pkcs12,
    Pem,
}

impl Store {
    const fn name(self) -> &'static str {
        match self {
            Self::Jks => "JKS",
            Self::Pkcs12 => "PKCS12",
            Self::Pem => "PEM",
        }
    }

    /// The file of a certificate's key store, or of a CA's trust store.
    fn file(self, pem: &Path) -> PathBuf {
        match self {
            Self::Jks => pem.with_extension("jks"),
            Self::Pkcs12 => pem.with_extension("p12"),
            Self::Pem => pem.to_owned(),
        }
    }

    /// The lines that name a key store and a trust store.
    pub(crate) fn lines(self, key: &Path, trusted: &Path) -> Vec<String> {
        let mut lines = Vec::new();
        for (store, pem) in [("keystore", key), ("truststore", trusted)] {
            let file = self.file(pem);
            lines.push(format!("ssl.{store}.type={}", self.name()));
            lines.push(format!("ssl.{store}.location={}", file.display()));
            if self != Self::Pem {
                // The space shows that Java and kraftd both ignore it.
                lines.push(format!("ssl.{store}.password={PASSWORD} "));
            }
        }
        lines
    }

    /// Makes this kind of store of PEM files: key stores, and the trust store of the CA.
    #[track_caller]
    pub(crate) fn convert(self, keys: &[PathBuf], ca: &Path) {
        if self == Self::Pem {
            return;
        }
        // A JVM for each file is slow, so they run in parallel.
        thread::scope(|scope| {
            scope.spawn(|| self.trust(ca));
            for key in keys {
                scope.spawn(|| self.keep(key));
            }
        });
    }

    fn trust(self, ca: &Path) {
        let (file, ca) = (self.file(ca).display().to_string(), text(ca));
        let import = ["-importcert", "-noprompt", "-alias", "ca", "-file", ca];
        let into = ["-keystore", &file, "-storetype", self.name()];
        keytool(&[&import[..], &into, &["-storepass", PASSWORD]].concat());
    }

    fn keep(self, key: &Path) {
        let pkcs12 = key.with_extension("p12");
        let password = format!("pass:{PASSWORD}");
        let export = ["pkcs12", "-export", "-name", "node", "-in", text(key)];
        openssl(&[&export[..], &["-out", text(&pkcs12), "-passout", &password]].concat());
        if self == Self::Jks {
            let from = ["-srckeystore", text(&pkcs12), "-srcstorepass", PASSWORD];
            let file = self.file(key);
            let to = ["-destkeystore", text(&file), "-deststoretype", "JKS"];
            let import = ["-importkeystore", "-noprompt", "-deststorepass", PASSWORD];
            keytool(&[&import[..], &from, &to].concat());
        }
    }
}

/// A certificate authority in a directory.
pub(crate) struct Ca {
    dir: PathBuf,
    name: &'static str,
}

impl Ca {
    #[track_caller]
    pub(crate) fn new(dir: &Path, name: &'static str) -> Self {
        let ca = Self {
            dir: dir.to_owned(),
            name,
        };
        fs::write(dir.join("openssl.cnf"), OPENSSL).expect("a writable directory");
        let is_ca = ["-addext", "basicConstraints=critical,CA:TRUE"];
        ca.request(name, &is_ca);
        ca
    }

    /// Its certificate.
    pub(crate) fn certificate(&self) -> PathBuf {
        self.dir.join(format!("{}.pem", self.name))
    }

    /// A key and its certificate in one PEM file.
    #[track_caller]
    pub(crate) fn issue(&self, name: &str) -> PathBuf {
        self.issue_for(name, "localhost")
    }

    /// Makes a key store with another key and certificate of the same name beside the old one.
    /// Returns its file and the certificate.
    #[track_caller]
    pub(crate) fn renew(&self, name: &str, store: Store) -> (PathBuf, CertificateDer<'static>) {
        let dir = self.dir.join("renewed");
        fs::create_dir_all(&dir).expect("a writable directory");
        let files = [format!("{}.pem", self.name), format!("{}.key", self.name)];
        for file in files {
            fs::copy(self.dir.join(&file), dir.join(&file)).expect("a writable directory");
        }
        fs::write(dir.join("openssl.cnf"), OPENSSL).expect("a writable directory");
        let ca = Self { dir, ..*self };
        let pem = ca.issue(name);
        if store != Store::Pem {
            store.keep(&pem);
        }
        (store.file(&pem), certificate(&pem))
    }

    /// The same for another host.
    #[track_caller]
    pub(crate) fn issue_for(&self, name: &str, host: &str) -> PathBuf {
        let ca = self.certificate();
        let key = self.dir.join(format!("{}.key", self.name));
        let kind = host.parse::<IpAddr>().map_or("DNS", |_| "IP");
        let host = format!("subjectAltName={kind}:{host}");
        let signer = ["-CA", text(&ca), "-CAkey", text(&key), "-addext", &host];
        let (key, certificate) = self.request(name, &signer);
        join(&key, &certificate);
        certificate
    }

    /// The same, but the certificate expired long ago.
    #[track_caller]
    pub(crate) fn issue_expired(&self, name: &str) -> PathBuf {
        let pem = self.issue(name);
        let (ca, key) = (self.certificate(), pem.with_extension("key"));
        let ca_key = self.dir.join(format!("{}.key", self.name));
        let (config, request) = (self.dir.join("signer.cnf"), pem.with_extension("csr"));
        let dir = text(&self.dir);
        fs::write(&config, SIGNER.replace("DIR", dir)).expect("a writable directory");
        fs::write(self.dir.join("signed"), "").expect("a writable directory");
        let subject = subject(name);
        let command = ["req", "-new", "-key", text(&key), "-subj", &subject];
        let host = ["-addext", "subjectAltName=DNS:localhost"];
        let openssl_config = self.dir.join("openssl.cnf");
        let files = ["-config", text(&openssl_config), "-out", text(&request)];
        openssl(&[&command[..], &host, &files].concat());
        let sign = ["ca", "-batch", "-notext", "-config", text(&config)];
        let signer = ["-cert", text(&ca), "-keyfile", text(&ca_key)];
        let dates = [
            "-startdate",
            "20200101000000Z",
            "-enddate",
            "20200201000000Z",
        ];
        let files = ["-in", text(&request), "-out", text(&pem)];
        openssl(&[&sign[..], &signer, &dates, &files].concat());
        join(&key, &pem);
        pem
    }

    /// Returns the files of the key and of the certificate.
    #[track_caller]
    fn request(&self, name: &str, more: &[&str]) -> (PathBuf, PathBuf) {
        let config = self.dir.join("openssl.cnf");
        let key = self.dir.join(format!("{name}.key"));
        let certificate = self.dir.join(format!("{name}.pem"));
        let subject = subject(name);
        let args = ["req", "-x509", "-newkey", "ec", "-nodes", "-days", DAYS];
        let curve = ["-pkeyopt", "ec_paramgen_curve:P-256", "-subj", &subject];
        let files = ["-config", text(&config), "-keyout", text(&key)];
        let out = ["-out", text(&certificate)];
        openssl(&[&args[..], &curve, &files, &out, more].concat());
        (key, certificate)
    }
}

fn subject(name: &str) -> String {
    format!("/O=kraftd/CN={name}")
}

/// Puts the key in front of its certificate, in the certificate's file.
#[track_caller]
fn join(key: &Path, certificate: &Path) {
    let read = |path: &Path| fs::read_to_string(path).expect("openssl wrote it");
    fs::write(certificate, read(key) + &read(certificate)).expect("a writable directory");
    let owner_only = fs::Permissions::from_mode(0o600);
    fs::set_permissions(certificate, owner_only).expect("an own file");
}

fn text(path: &Path) -> &str {
    path.to_str()
        .expect("temporary directories have UTF-8 names")
}

#[track_caller]
pub(crate) fn openssl(args: &[&str]) -> String {
    succeed("openssl", args)
}

#[track_caller]
fn keytool(args: &[&str]) {
    let cheap = ["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC"];
    succeed("keytool", &[&cheap, args].concat());
}

#[track_caller]
fn succeed(program: &str, args: &[&str]) -> String {
    let ended = run(Command::new(program).args(args));
    assert_eq!(ended.code, Some(0), "{program} {args:?}: {ended:?}");
    ended.out
}
