//! Opens the socket to the members of a group.
//!
//! The agent cannot change a file's group: it lacks `CAP_CHOWN`, and its unit forbids chown(2). The
//! owner of a file can always set its access control list, so the group gets an entry there.

use lvs_base::accounts;
use rustix::fs::{XattrFlags, lsetxattr};
use std::{io, path::Path};

const GROUPS: &str = "/etc/group";

/// A group cannot be given access to the socket.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    #[error(
        "group {0} is not in {GROUPS}: create it (groupadd --system {0}) or give its numeric ID, \
         then run `lvs-agent reload`"
    )]
    Unknown(String),
    #[error("cannot read {GROUPS}: {0}")]
    Read(io::Error),
    #[error("cannot set the socket's ACL: {0}; put `socket` on a file system with POSIX ACLs")]
    Acl(io::Error),
}

/// Lets the group with this name or ID connect to `socket`.
pub(super) fn admit(socket: &Path, group: &str) -> Result<(), GroupError> {
    let id = match accounts::parse_id(group) {
        Some(id) => id,
        None => {
            let groups = std::fs::read(GROUPS).map_err(GroupError::Read)?;
            accounts::group_id(&String::from_utf8_lossy(&groups), group)
                .ok_or_else(|| GroupError::Unknown(group.to_owned()))?
        }
    };
    lsetxattr(socket, "system.posix_acl_access", &acl(id), XattrFlags::empty())
        .map_err(|errno| GroupError::Acl(errno.into()))
}

/// Encodes `user::rw-,group::---,group:ID:rw-,mask::rw-,other::---` as
/// `include/uapi/linux/posix_acl_xattr.h` defines.
fn acl(group: u32) -> Vec<u8> {
    const VERSION: u32 = 2;
    const NO_ID: u32 = u32::MAX;
    const READ_WRITE: u16 = 6;
    const USER_OBJ: u16 = 0x01;
    const GROUP_OBJ: u16 = 0x04;
    const GROUP: u16 = 0x08;
    const MASK: u16 = 0x10;
    const OTHER: u16 = 0x20;
    let mut bytes = VERSION.to_le_bytes().to_vec();
    for (tag, permissions, id) in [
        (USER_OBJ, READ_WRITE, NO_ID),
        (GROUP_OBJ, 0, NO_ID),
        (GROUP, READ_WRITE, group),
        (MASK, READ_WRITE, NO_ID),
        (OTHER, 0, NO_ID),
    ] {
        bytes.extend(tag.to_le_bytes());
        bytes.extend(permissions.to_le_bytes());
        bytes.extend(id.to_le_bytes());
    }
    bytes
}
