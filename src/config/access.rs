//! Details for "permission denied": the user of this process, and the owner of the file.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use rustix::fs::{Access, access};
use rustix::process::{getegid, geteuid};

/// The message for an error of the file at `path`. After "permission denied", it also names the
/// user of this process and the owner of the file.
pub fn describe(path: &Path, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::PermissionDenied => format!("{error}; {}", explain(path)),
        _ => error.to_string(),
    }
}

/// Names the user of this process, and owner and mode of `path`. If `path` is missing or hidden, or
/// permits everything itself, the cause is a directory above it: that one is named instead.
pub fn explain(path: &Path) -> String {
    let own = describe_user(geteuid().as_raw(), getegid().as_raw());
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());

    // Of the nearest two paths that exist, blame the first that denies something.
    let existing = path.ancestors();
    let existing = existing.filter_map(|ancestor| Some((ancestor, fs::metadata(ancestor).ok()?)));
    let cause = existing.take(2).min_by_key(|(path, metadata)| {
        let mut needed = Access::READ_OK | Access::WRITE_OK;
        needed.set(Access::EXEC_OK, metadata.is_dir());
        access(*path, needed).is_ok()
    });

    let Some((path, metadata)) = cause else {
        return format!("this process runs as {own}");
    };
    format!(
        "this process runs as {own}, and {} belongs to {} with mode {:04o}",
        path.display(),
        describe_user(metadata.uid(), metadata.gid()),
        metadata.mode() & 0o7777
    )
}

/// Describes a user and a group by their ids, and by the user's name if there is one. Users of
/// containers often have no name.
fn describe_user(uid: u32, gid: u32) -> String {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    match user_name(&users, uid) {
        Some(name) => format!("{name} (uid={uid} gid={gid})"),
        None => format!("uid={uid} gid={gid}"),
    }
}

fn user_name(users: &str, uid: u32) -> Option<&str> {
    users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn nearest_existing_path_is_named_with_owner_and_mode() {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o550)).unwrap();
        let text = explain(&dir.path().join("missing/file"));
        let uid = format!("uid={} ", geteuid().as_raw());
        assert_eq!(text.matches(&uid).count(), 2, "{text}");
        assert!(text.contains(&format!("{} belongs to", dir.path().display())));
        assert!(text.ends_with("with mode 0550"), "{text}");
    }

    #[test]
    fn user_name_is_found_by_uid() {
        let users = "broken\nroot:x:0:7::/:\nkafka:x:7:0::/:\n";
        assert_eq!(user_name(users, 7), Some("kafka"));
        assert_eq!(user_name(users, 8), None);
    }
}
