//! `kraftd help`: help on the program, on a command, and on the JSON output.

use std::process::ExitCode;

use clap::Args;
use clap::error::ErrorKind;

use super::streams::STDOUT;
use super::usage::usage;
use super::{
    access, can_stop, elect, fit, hint, history, json_error, protections, rehearse, report, status,
};

/// Arguments of `help`.
#[derive(Debug, Args)]
pub(super) struct HelpArgs {
    /// A command, or json.
    #[arg(value_name = "COMMAND|json")]
    words: Vec<String>,
}

/// Prints the requested help.
pub(super) fn run(args: &HelpArgs, all: &clap::Command) -> ExitCode {
    let text = match help_text(&args.words, all.clone()) {
        Ok(text) => text,
        Err(error) => return usage(&error),
    };
    let text = match STDOUT.width() {
        Some(width) if args.words == ["json"] => wrap_json_help(&text, width),
        Some(width) => fit::wrap_help(&text, width),
        None => text,
    };
    report::print(|out| out.write_all(text.as_bytes()))
}

/// Wraps the description of the JSON keys for the terminal's width. In the source code, it is
/// wrapped at 100 columns.
fn wrap_json_help(text: &str, width: usize) -> String {
    /// The column at which the meaning of a key starts.
    const MEANING_COLUMN: usize = 25;

    let joined = text.replace(&format!("\n{:MEANING_COLUMN$}", ""), " ");
    let lines = joined.lines().map(|line| {
        let indent = if line.starts_with(' ') {
            MEANING_COLUMN
        } else {
            0
        };
        fit::wrap(line, indent, width) + "\n"
    });
    lines.collect()
}

fn help_text(words: &[String], mut all: clap::Command) -> Result<String, clap::Error> {
    all.build();
    if words == ["json"] {
        return Ok([
            JSON,
            json_error::JSON,
            status::JSON,
            history::JSON,
            access::JSON,
            can_stop::JSON,
            elect::JSON,
            rehearse::JSON,
            protections::JSON,
        ]
        .join("\n"));
    }

    let mut command = all;
    for name in words {
        command = match command.find_subcommand(name) {
            Some(inner) => inner.clone(),
            None => {
                let mut what = format!("there is no command {name:?}");
                if let Some(alternative) = hint::alternative(name) {
                    what += &format!(": {alternative}");
                }
                return Err(command.error(ErrorKind::InvalidSubcommand, what));
            }
        };
    }
    Ok(command.render_long_help().to_string())
}

/// Every key that `--json` prints. Tests compare it with actual output.
pub(super) const JSON: &str = "\
Keys are lowerCamel, uuids base64url, offsets and epochs numbers, times milliseconds since 1970.
Keys are stable; new ones may be added.

A record is {offset, timestamp, type, version, data}, with type and data as in kafka-dump-log.

kraftd health --json: {ready, state, reason}; with --live {live, reason}

kraftd dump --json: a line for each batch
  file, position         position in bytes
  baseOffset, lastOffset both inclusive
  count                  number of records
  partitionLeaderEpoch   epoch of the leader that wrote the batch
  isControl              control records of the quorum, not metadata
  timestampType          CreateTime or LogAppendTime
  timestamp              of the newest record
  size                   in bytes
  compressCodec          none, gzip, snappy, lz4 or zstd
  crc, isValid           the stored checksum, and whether it matches the bytes
  records                the records; an unreadable one has error, type and version as numbers,
                         valueSize and hex instead of data
and a line for each damaged range
  file, position, offset where the damage begins, and the offset that was expected there
  damage                 torn, rot, gap, epoch or incomplete
  bytesLeft              bytes of the file from there on
  next                   file, position and offset of the next intact batch, or null
  sentence               a description of the damage

kraftd dump --verify --json: a line for each file
  file, batches, records what was read
  findings               each with kind (a value of damage, or batch, record or io) and sentence
  leftOut                number of findings that are not listed

kraftd state --json: the value at SELECTOR, a directory as an object
  provenance             offset, epoch, timestamp and time (ISO-8601 or null) of the last record,
                         and knownCommitted: the last offset known to be committed, or null
  acls/byId/ID           resourceType, resourceName, patternType, principal, host, operation,
                         permissionType
  clientQuotas/ENTITY    a number for each quota
  cluster/brokers/ID     id, epoch, incarnationId, listeners, supportedFeatures, rack, fenced,
                         inControlledShutdown, isMigratingZkBroker, directories,
                         cordonedDirectories
  cluster/controllers/ID id, incarnationId, zkMigrationReady, listeners, supportedFeatures
    listeners            each with listenerName, securityProtocol, host, port
    supportedFeatures    min and max for each feature
  configs/TYPE:NAME      the value of each config
  delegationToken/ID     tokenId, owner, tokenRequester, renewers, issueTimestamp, maxTimestamp,
                         expiryTimestamp
  features               metadataVersion, finalized_NAME, zkMigrationState while one is under way
  producerIds            nextProducerId
  scram/MECHANISM/USER   salt, storedKey, serverKey, iterations
  topics/byName/NAME     (and topics/byId/ID) id, name, and for each partition replicas,
                         directories, isr, removingReplicas, addingReplicas, elr, lastKnownElr,
                         leader, leaderRecoveryState, leaderEpoch, partitionEpoch

kraftd diff --json: one object
  from, to               the provenance of both states
  changes                each with change (added, removed or changed), type, path (a SELECTOR),
                         before and after (the value; of a changed entry only the fields that
                         differ; of a topic id and partitions; null if missing) and text

kraftd observe --follow: a line for each change
  offset, time, epoch    of the record that completes the change; time is ISO-8601
  change, type, path,    as in diff. Further types have no path, and these keys in after:
  before, after, text
    leader               leader: the winner of an election
    voters               voters, each with id, directoryId and endpoints; or kraftVersion
    unknown              reason: why a record was skipped
    gap                  firstOffset and lastOffset of records that are not available, and
                         netChanges: the next lines of this offset are their combined effect
  rescue                 only if a more complete replica was elected than Kafka would elect
  comparison             only if the replicas' logs were compared for an election: the outcome
  takenBack              with --source: true if it retracts a line whose record was never committed

kraftd fsck --json: one object
  path                   the argument
  verdict                sound, torn, newer, wrong or rot
  inUse                  a process uses the directory
  log                    startOffset, endOffset (exclusive), epoch, segments, bytes, batches,
                         records
  checkpoints            each with file, endOffset (exclusive), epoch, bytes, records, sound,
                         equalsLog: replaying the log to endOffset gives the same state
  findings, notes        each with severity (note, torn, wrong or rot), check (the rule's name),
                         file, position and offset (or null), what, advice
  leftOut                number of findings that are not listed

kraftd quorum --json: one object; with --watch, one on each line. Unknown values are null
  timestamp, clusterId, leaderId, epoch, highWatermark
  isDynamic              true for a dynamic quorum, false for a static one
  controllers            each with id, address, directoryId, isVoter, error (why it did not
                         respond); its own role, epoch, leaderId, highWatermark and voters; and
                         logEndOffset, lag (in records), lagMs, lastContactMs, implementation.
                         A Java follower reports less, such as no log end offset
  observers              each with id, kind, directoryId, logEndOffset, lag, lagMs, lastContactMs;
                         listed until five minutes after the last fetch, even a removed voter
    kind                 broker, controller or observer. With only Java controllers, broker is a
                         guess for nodes that are not registered controllers
  findings               each with check (the rule's name), node, what, advice, commands
  isOutside              no advertised address works from here: the report is incomplete
  denied                 the permissions on the cluster that this principal lacks

kraftd backup --json: one object
  file, clusterId
  metadata               its provenance as in state, and the number of brokers, topics, partitions

kraftd recover --json: one object
  clusterId, drill, dryRun
  metadata               what is kept, as in backup; every later change is lost
  notes                  warnings about the source
  oldVoters, newVoters   each with id and address (or null); new ones also with their directory
  complete               whether all of SOURCE could be read
  newLog                 startOffset, epoch
  newerCopy              the newest path of --compare if it is newer than the source, else null
  lost                   its changes as in diff; null if no copy was compared

kraftd check-config --json: one object
  file                   the argument
  starts                 whether the controller would start
  findings               each with severity (error, unsupported, warning or note), key,
                         value, rule and fix
";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::CommandFactory as _;
    use serde_json::Value;

    use super::*;
    use crate::cli::Cli;
    use crate::cli::check_config::check_config;
    use crate::cli::dump::{self, DumpArgs};
    use crate::cli::fsck::fsck;
    use crate::cli::past::{self, At};
    use crate::inspection::history::diff::Changes;
    use crate::inspection::tree::{Node, View};

    const FIXTURE: &str = "fixtures/4.4.0/lived/dynamic-stopped";
    const FULL: &str = "fixtures/4.4.0/full/dynamic-stopped";

    /// Collects all keys of a document, including those of nested objects.
    fn keys(value: &Value, found: &mut Vec<String>) {
        match value {
            Value::Object(fields) => {
                for (key, value) in fields {
                    found.push(key.clone());
                    match (key.as_str(), value) {
                        // Kafka's own names.
                        ("data", _) => {}
                        ("supportedFeatures", Value::Object(features)) => {
                            features.values().for_each(|range| keys(range, found));
                        }
                        _ => keys(value, found),
                    }
                }
            }
            Value::Array(values) => values.iter().for_each(|value| keys(value, found)),
            _ => {}
        }
    }

    fn undocumented(text: &[u8]) -> Vec<String> {
        let mut found = Vec::new();
        keys(&serde_json::from_slice(text).unwrap(), &mut found);
        assert!(!found.is_empty());
        let known = |key: &String| {
            let mut words = JSON.split(|c: char| !c.is_alphanumeric() && c != '_');
            words.any(|word| word == key)
        };
        found.retain(|key| !known(key));
        found
    }

    #[test]
    fn json_keys_of_fsck_and_check_config_documented() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join(FIXTURE);
        let mut out = Vec::new();
        fsck(&dir, true, &mut |_, _| (), &mut out).unwrap();
        assert_eq!(undocumented(&out), Vec::<String>::new());
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut out = Vec::new();
        check_config(file.path(), &[], false, true, &mut out).unwrap();
        assert_eq!(undocumented(&out), Vec::<String>::new());
    }

    /// Collects all leaves below a node.
    fn leaves(view: View<'_>, node: Node<'_>, found: &mut Vec<Value>) {
        match node {
            Node::Leaf(leaf) => found.push(leaf.json(true)),
            Node::Directory(directory) => {
                for (_, child) in view.children(directory) {
                    leaves(view, child, found);
                }
            }
        }
    }

    #[test]
    fn json_keys_of_state_and_diff_documented() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join(FULL);
        let load = |at| crate::inspection::source::past::load(&dir, at, &mut |_, _| ()).unwrap();
        let (before, after) = (load(past::parse_at("0").unwrap()), load(At::NEWEST));
        let view = View {
            image: &after.image,
            provenance: after.provenance,
            show_secrets: true,
        };
        let mut found = Vec::new();
        leaves(view, view.root(), &mut found);
        let text = Value::from(found).to_string();
        for key in [
            "cordonedDirectories",
            "lastKnownElr",
            "serverKey",
            "tokenRequester",
        ] {
            assert!(text.contains(key), "{key}");
        }
        assert_eq!(undocumented(text.as_bytes()), Vec::<String>::new());
        let changes = Changes {
            before: (&before.image, before.provenance),
            after: (&after.image, after.provenance),
            show_secrets: true,
        };
        let mut out = Vec::new();
        changes.write_json(&mut out).unwrap();
        assert_eq!(undocumented(&out), Vec::<String>::new());
    }

    #[test]
    fn json_keys_of_dump_documented() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("00000000000000000000.log");
        let full = Path::new(env!("CARGO_MANIFEST_DIR")).join(FIXTURE);
        let log = full.join("__cluster_metadata-0/00000000000000000000.log");
        let mut bytes = std::fs::read(log).unwrap();
        bytes[250] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        for verify in [false, true] {
            let args = DumpArgs {
                paths: vec![path.clone()],
                json: true,
                verify,
                ..DumpArgs::default()
            };
            let mut out = Vec::new();
            dump::dump(&args, &mut out, &mut Vec::new()).unwrap();
            for line in out
                .split(|byte| *byte == b'\n')
                .filter(|line| !line.is_empty())
            {
                assert_eq!(undocumented(line), Vec::<String>::new());
            }
        }
    }

    #[test]
    fn every_command_has_help() {
        let mut all = Cli::command();
        all.build();
        let names: Vec<String> = all
            .get_subcommands()
            .map(|command| command.get_name().to_owned())
            .collect();
        assert!(names.iter().any(|name| name == "fsck"));
        for name in names.into_iter().chain(["profile save".to_owned()]) {
            let words = Vec::from_iter(name.split(' ').map(str::to_owned));
            let text = help_text(&words, Cli::command()).unwrap();
            assert!(text.contains(&format!("Usage: kraftd {name}")), "{text}");
        }
        assert!(
            help_text(&[], Cli::command())
                .unwrap()
                .contains("Usage: kraftd")
        );
        assert!(help_text(&["nonsense".to_owned()], Cli::command()).is_err());
    }
}
