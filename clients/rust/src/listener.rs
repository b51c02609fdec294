//! Verifies the user that listens on a socket. See docs/spec/wire.md, "Who listens".

use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;

const ROOT: u32 = 0;
const OTHERS_WRITE: u32 = 0o022;

/// Fails unless the peer process belongs to a trusted user.
pub(crate) fn check(stream: &UnixStream, path: &Path) -> io::Result<()> {
    let uid = peer(stream, path)?;
    let own = rustix::process::geteuid().as_raw();
    let expected = std::env::var("WEIR_DAEMON_UID").is_ok_and(|v| v == uid.to_string());
    if uid == ROOT || uid == own || expected || owns_directory(path, uid).unwrap_or(false) {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::PermissionDenied,
        format!("user id {uid} listens there and is not trusted; if that user is expected, set WEIR_DAEMON_UID={uid}"),
    ))
}

#[cfg(target_os = "linux")]
fn peer(stream: &UnixStream, _: &Path) -> io::Result<u32> {
    Ok(rustix::net::sockopt::socket_peercred(stream)?.uid.as_raw())
}

/// On other systems, the socket file's owner substitutes for the peer credentials.
#[cfg(not(target_os = "linux"))]
fn peer(_: &UnixStream, path: &Path) -> io::Result<u32> {
    Ok(path.metadata()?.uid())
}

/// Reports whether the user owns the socket's directory and only root can write to its ancestors.
fn owns_directory(path: &Path, uid: u32) -> io::Result<bool> {
    let dir = match path.parent() {
        Some(p) if !p.as_os_str().is_empty() => p.canonicalize()?,
        _ => Path::new(".").canonicalize()?,
    };
    for (i, at) in dir.ancestors().enumerate() {
        let info = at.metadata()?;
        if info.uid() != if i == 0 { uid } else { ROOT } || info.mode() & OTHERS_WRITE != 0 {
            return Ok(false);
        }
    }
    Ok(true)
}
