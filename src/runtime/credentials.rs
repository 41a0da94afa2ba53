//! SCRAM credentials and delegation tokens for the listeners, from the cluster's metadata.
//!
//! Controllers authenticate to each other to elect a leader, and without one no node knows what is
//! committed. So until the published image is current, the credentials of the local log count,
//! committed or not. The Java controller has none before there is a leader: if its quorum
//! authenticates by SCRAM alone, it never elects one again after all controllers were stopped.

use std::path::Path;
use std::sync::Arc;

use arc_swap::ArcSwap;
use kraftd_config::Config;
use kraftd_core::controller::security::tokens::{self, TokenSecret};
use kraftd_core::image::replayer::{Admission, OnFault, Replayer, Visitor};
use kraftd_core::image::{Image, ScramCredential};
use kraftd_core::keys::HTTP_LISTENER;
use kraftd_core::node::PublishedState;
use kraftd_core::records::batch::RawRecord;
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::scram::ScramMechanism;
use kraftd_core::types::{Offset, Principal};
use kraftd_security::auth::{Credentials, TokenCredential};
use kraftd_storage::fault::Result;
use kraftd_storage::reader::{Item, Source};

/// The credentials of the cluster whose metadata `published` holds. Without
/// `delegation.token.secret.key` there are no tokens.
#[must_use]
pub(super) fn credentials(
    published: Arc<ArcSwap<PublishedState>>,
    secret: Option<TokenSecret>,
) -> Arc<dyn Credentials> {
    Arc::new(ClusterCredentials { published, secret })
}

struct ClusterCredentials {
    published: Arc<ArcSwap<PublishedState>>,
    secret: Option<TokenSecret>,
}

impl Credentials for ClusterCredentials {
    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramCredential> {
        let published = self.published.load();
        let key = (user.to_owned(), mechanism.id());
        published.quorum_auth_image().scram().get(&key).cloned()
    }

    fn token(&self, id: &str) -> Option<TokenCredential> {
        let secret = self.secret.as_ref()?;
        let published = self.published.load();
        let token = published.image.tokens().get(id)?;
        let (kind, name) = token.owner.split_once(':')?;
        Some(TokenCredential {
            hmac: tokens::password(secret, id),
            owner: Principal {
                kind: kind.to_owned(),
                name: name.to_owned(),
                token_authenticated: true,
            },
            expires_at: token.expires_at,
        })
    }
}

/// Whether controllers need metadata of the local log to form a quorum: credentials for SCRAM, ACLs
/// for an authorizer, or dynamic configs for TLS.
pub(super) fn needs_own_log(config: &Config) -> bool {
    let is_scram = |name: &String| ScramMechanism::named(name).is_some();
    let has_scram = config.controller_listeners().any(|listener| {
        let endpoint = &listener.endpoint;
        let enabled = config.scope(&endpoint.name).list("sasl.enabled.mechanisms");
        endpoint.protocol.has_sasl() && enabled.iter().any(is_scram)
    });
    let mut listeners = config.controller_listeners();
    let has_tls = listeners.any(|listener| listener.endpoint.protocol.has_tls());

    // HTTP checks passwords against the SCRAM credentials, too.
    let has_http = config.originals.contains_key(HTTP_LISTENER) || config.exporter.is_some();
    has_scram || has_tls || has_http || config.authorizer.is_some()
}

/// Returns `image`, which ends at `end`, with the credentials, ACLs and listener configs of the log
/// in the partition's directory `dir`, committed or not. The first leader of an empty log writes
/// the `bootstrap` records, so they count for such a log.
///
/// # Errors
/// The log cannot be read.
pub(super) fn local_auth_image(
    dir: &Path,
    (image, end): (&Image, Offset),
    bootstrap: &[VersionedRecord],
) -> Result<Image> {
    // A bad record stops the node as soon as it is committed, and is ignored until then.
    let mut replayer = Replayer::new(image.clone(), end, OnFault::Skip);

    let source = Source::open(dir)?;
    let begun_count = source.segments.partition_point(|file| file.offset() <= end);
    for segment in &source.segments[begun_count.saturating_sub(1)..] {
        for item in source.walk(segment) {
            if let Item::Batch { batch, .. } = item?
                && batch.last_offset() >= end
            {
                let _ = replayer.replay_batch(&batch, &mut AccessRecords { from: end });
            }
        }
    }

    // An open transaction will be aborted by the next leader.
    let image = replayer.image().without_open_transaction().clone();
    let mut replayer = Replayer::new(image, end, OnFault::Skip);
    if replayer.image().features().metadata_version().is_none() {
        for record in bootstrap {
            // The leader reports an invalid record when it writes it.
            let _ = replayer.replay_record(&record.record, end);
        }
    }
    Ok(replayer.into_image())
}

/// Selects the records that authentication and authorization depend on.
struct AccessRecords {
    from: Offset,
}

impl Visitor for AccessRecords {
    /// Whether to decode this record. It is false for the types of which a log mostly consists, so
    /// that only the node decodes them.
    fn wants(&self, raw: &RawRecord) -> bool {
        let is_frequent =
            |name| matches!(name, "PARTITION_RECORD" | "TOPIC_RECORD" | "NO_OP_RECORD");
        raw.offset >= self.from
            && !raw.changes_partition()
            && !raw.type_name().is_some_and(is_frequent)
    }

    fn before(&mut self, _: &Image, record: &Record, _: Offset) -> Admission {
        match record {
            Record::UserScramCredential(_)
            | Record::RemoveUserScramCredential(_)
            | Record::AccessControlEntry(_)
            | Record::RemoveAccessControlEntry(_)
            | Record::FeatureLevel(_) => Admission::Replay,
            Record::Config(config) if config.name.starts_with("listener.name.") => {
                Admission::Replay
            }
            _ if record.is_transaction_mark() => Admission::Replay,
            _ => Admission::Ignore,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, OpenOptions};
    use std::io::Write as _;

    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use kraftd_core::records::batch::BatchBuilder;
    use kraftd_core::records::{DelegationTokenRecord, UserScramCredentialRecord};
    use kraftd_core::types::{NodeId, Timestamp};
    use kraftd_storage::directory::{self, DirectoryOptions, PARTITION_DIR};

    use super::*;

    const MECHANISM: ScramMechanism = ScramMechanism::Sha256;

    /// A copy of a directory that Java's controller or its `format` wrote, without snapshots: the
    /// log begins at 0.
    fn copied(name: &str) -> tempfile::TempDir {
        let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/4.4.0");
        let to = tempfile::tempdir().unwrap();
        fs::create_dir(to.path().join(PARTITION_DIR)).unwrap();
        for inner in ["", PARTITION_DIR] {
            for entry in fs::read_dir(from.join(name).join(inner)).unwrap() {
                let path = entry.unwrap().path();
                let name = path.file_name().unwrap().to_string_lossy().into_owned();
                let is_first = name.starts_with(&"0".repeat(20)) || !name.starts_with('0');
                if path.is_file() && (is_first || !name.ends_with(".checkpoint")) {
                    fs::copy(&path, to.path().join(inner).join(name)).unwrap();
                }
            }
        }
        to
    }

    /// What a start without a snapshot finds in the directory.
    fn started(dir: &Path) -> PublishedState {
        let options = DirectoryOptions {
            node_id: NodeId(1),
            log_dirs: vec![dir.to_path_buf()],
            metadata_log_dir: dir.to_path_buf(),
            config_file: None,
            segment_bytes: 1 << 30,
            segment_ms: 1 << 40,
            snapshot_delete_delay_ms: 60_000,
            repair: Default::default(),
        };
        let opened = directory::open(&options, |_| ()).unwrap();
        assert!(opened.recovered.snapshots.is_empty());
        let bootstrap = &opened.bootstrap.records;
        let first = (&Image::empty(), Offset::ZERO);
        let own_log = local_auth_image(&dir.join(PARTITION_DIR), first, bootstrap).unwrap();
        PublishedState {
            local_log_image: Some(own_log),
            ..PublishedState::empty()
        }
    }

    fn of(published: PublishedState) -> Arc<dyn Credentials> {
        let published = Arc::new(ArcSwap::from_pointee(published));
        credentials(published, TokenSecret::new("not-a-secret"))
    }

    fn credential(user: &str) -> Record {
        Record::from(UserScramCredentialRecord {
            name: user.to_owned(),
            mechanism: MECHANISM.id(),
            salt: "salt".into(),
            stored_key: "stored".into(),
            server_key: "server".into(),
            iterations: 4_096,
            ..UserScramCredentialRecord::default()
        })
    }

    /// Appends an uncommitted batch to the log of the directory.
    fn append(dir: &Path, records: &[Record]) {
        let partition = dir.join(PARTITION_DIR);
        let source = Source::open(&partition).unwrap();
        let last = source.walk_log().last().unwrap().unwrap().1;
        let Item::Batch { batch, .. } = last else {
            panic!("{last:?}");
        };
        let (end, epoch) = (batch.end_offset(), batch.epoch());
        let mut builder = BatchBuilder::data(end, epoch, Timestamp(1));
        for record in records {
            builder.push_record(&record.clone().at(0)).unwrap();
        }
        let path = &source.segments.last().unwrap().path;
        let mut log = OpenOptions::new().append(true).open(path).unwrap();
        log.write_all(builder.build().bytes()).unwrap();
    }

    #[test]
    fn first_start_has_the_credentials_that_java_formatted() {
        let dir = copied("formatted/standalone-scram");
        let found = of(started(dir.path())).scram(MECHANISM, "alice").unwrap();
        // As given to `format`.
        let salted = "mT0yyUUxnlJaC99HXgRTSYlbuqa4FSGtJCJfTMvjYCE=";
        let keys = MECHANISM.keys(&STANDARD.decode(salted).unwrap());
        assert_eq!(found.stored_key, keys.stored);
        assert_eq!(found.server_key, keys.server);
    }

    #[test]
    fn uncommitted_credentials_count_until_the_image_is_current() {
        let dir = copied("lived/static-stopped");
        append(dir.path(), &[credential("late")]);
        let mut published = started(dir.path());
        let before = of(published.clone());
        assert!(before.scram(MECHANISM, "late").is_some());
        assert!(before.scram(ScramMechanism::Sha512, "late").is_none());
        assert!(before.scram(MECHANISM, "unknown").is_none());

        // The next leader did not have them.
        published.is_current = true;
        published.local_log_image = None;
        assert!(of(published).scram(MECHANISM, "late").is_none());
    }

    #[test]
    fn removed_credentials_and_those_of_an_open_transaction_do_not_count() {
        let dir = copied("lived/static-stopped");
        let removed = Record::from(kraftd_core::records::RemoveUserScramCredentialRecord {
            name: "old".to_owned(),
            mechanism: MECHANISM.id(),
            ..Default::default()
        });
        let begin = Record::from(kraftd_core::records::BeginTransactionRecord::default());
        append(dir.path(), &[credential("old"), credential("new")]);
        append(dir.path(), &[removed, begin, credential("open")]);
        let published = started(dir.path());
        let known = published.local_log_image.as_ref().unwrap().scram();
        let names: Vec<_> = known.keys().map(|(name, _)| name.as_str()).collect();
        assert!(names.contains(&"new"), "{names:?}");
        assert!(
            !names.contains(&"old") && !names.contains(&"open"),
            "{names:?}"
        );
    }

    #[test]
    fn dynamic_key_store_is_known_before_there_is_a_leader() {
        let dir = copied("lived/static-stopped");
        let key = "listener.name.controller.ssl.keystore.location";
        let record = kraftd_core::records::ConfigRecord {
            resource_type: 4,
            resource_name: "1".to_owned(),
            name: key.to_owned(),
            value: Some("new.pem".to_owned()),
            ..Default::default()
        };
        append(dir.path(), &[record.into()]);
        let published = started(dir.path());
        let node = kraftd_core::image::ConfigResource::broker(NodeId(1));
        let config = published.quorum_auth_image().config(&node).unwrap();
        assert!(config.iter().any(|pair| pair == (key, "new.pem")));
    }

    #[test]
    fn log_below_the_snapshot_is_not_replayed() {
        let dir = copied("lived/static-stopped");
        append(dir.path(), &[credential("old")]);
        let source = Source::open(dir.path()).unwrap();
        let last = source.walk_log().last().unwrap().unwrap().1;
        let Item::Batch { batch, .. } = last else {
            panic!("{last:?}");
        };
        let end = batch.end_offset();
        append(dir.path(), &[credential("new")]);
        let mut snapshot = Image::empty();
        snapshot.replay(&credential("kept"), end.prev()).unwrap();
        let partition = dir.path().join(PARTITION_DIR);
        let known = local_auth_image(&partition, (&snapshot, end), &[]).unwrap();
        let names: Vec<_> = known.scram().keys().map(|(name, _)| &**name).collect();
        assert_eq!(names, ["kept", "new"]);
    }

    #[test]
    fn token_has_its_owner_and_the_hmac_as_password() {
        let record = Record::from(DelegationTokenRecord {
            owner: "User:ann:1".to_owned(),
            requester: "User:ann:1".to_owned(),
            token_id: "id".to_owned(),
            issue_timestamp: 1,
            max_timestamp: 9,
            expiration_timestamp: 5,
            ..DelegationTokenRecord::default()
        });
        let mut published = PublishedState::empty();
        published.image.replay(&record, Offset(3)).unwrap();
        let token = of(published.clone()).token("id").unwrap();
        assert_eq!(token.owner.to_string(), "User:ann:1");
        assert!(token.owner.token_authenticated);
        assert_eq!(token.expires_at, Timestamp(5));
        // printf id | openssl dgst -sha512 -hmac not-a-secret -binary | base64 -w0
        let expected = [
            "11rVKnzTR3G3sATvq6+wrVK0whQJFfSCwGGc/P+MB7Fa",
            "gcS3P029gG4zgH4ptcPZEaAs6uVFfzGHmXAvxUJp8Q==",
        ];
        assert_eq!(token.hmac, expected.concat());
        assert!(of(published.clone()).token("other").is_none());
        let without_secret = credentials(Arc::new(ArcSwap::from_pointee(published)), None);
        assert!(without_secret.token("id").is_none());
    }
}
