//! Files and directories that a command writes. Each appears complete or not at all, so that a
//! full disk or a signal leaves nothing that a later step could take for the whole.

use std::fs::Permissions;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use tempfile::{Builder, NamedTempFile};

/// Writes the file `path`, which must not exist.
pub(super) fn create(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    write_temp_file(path, write)?.persist_noclobber(path)?;
    Ok(())
}

/// Writes the file `path`, in place of an existing one.
pub(super) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    write_temp_file(path, |out| out.write_all(content))?.persist(path)?;
    Ok(())
}

/// Creates the directory `path`, which must not exist, with the files that `fill` writes.
pub(super) fn create_dir(
    path: &Path,
    fill: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    // Refuse an existing path here, because the rename below would replace an empty directory.
    if path.symlink_metadata().is_ok() {
        return Err(io::ErrorKind::AlreadyExists.into());
    }

    let draft = Builder::new().tempdir_in(parent(path))?;
    fill(draft.path())?;
    std::fs::rename(draft.path(), path)
}

fn write_temp_file(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<NamedTempFile> {
    // As for any new file, the umask decides. These files have no secrets.
    let file = Builder::new()
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(parent(path))?;

    let mut buffered = BufWriter::new(file);
    write(&mut buffered)?;
    let file = buffered.into_inner()?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}
