//! `storage` on a file system that loses what was not synced.

mod memory;

use std::path::Path;

use kraftd::disk::Command;
use kraftd::records::batch::BatchBuilder;
use kraftd::storage::directory::{DirectoryOptions, open_store};
use kraftd::types::{Epoch, Instant, NodeId, Offset, ReplicaKey, SplitMix, Timestamp, Token};

use self::memory::Memory;

#[test]
fn completed_append_survives_a_power_cut() {
    let (memory, root, mut rng) = (Memory::new(), Path::new("/data"), SplitMix::new(1));
    let (id, directory) = (NodeId(1), rng.uuid());
    memory::format(&memory, root, "c", ReplicaKey { id, directory }, &[], &[]);
    let options = DirectoryOptions {
        node_id: id,
        log_dirs: vec![root.into()],
        metadata_log_dir: root.into(),
        config_file: None,
        segment_bytes: 200,
        segment_ms: 1000,
        snapshot_delete_delay_ms: 0,
        repair: Default::default(),
    };
    let _mounted = memory.mount();
    for offset in 0..10 {
        let mut opened = open_store(&options).unwrap();
        assert_eq!(opened.recovered.log_end, Offset(offset));
        assert!(open_store(&options).is_err(), "it is locked");
        let mut batch = BatchBuilder::data(Offset(offset), Epoch(0), Timestamp(1));
        batch.push(None, Some(b"value"));
        let append = Command::Append {
            token: Token(1),
            first: Offset(offset),
            end: Offset(offset + 1),
            epoch: Epoch(0),
            batches: batch.build().into_bytes(),
        };
        let store = &mut opened.disk;
        let next = store.execute(Instant(0), append, &mut || None, &mut drop, &mut drop);
        assert!(next.unwrap().is_none());
        memory.cut_power(&mut rng);
    }
}
