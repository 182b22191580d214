//! Finds this machine among the directors of `[enrol]`.

use super::read_text;
use std::{
    collections::BTreeSet,
    fs::File,
    net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket},
    path::Path,
};

use lvs_model::ADDRESS_FILE;
const MAX_FILE_BYTES: u64 = 128;

/// The one listed address that this machine has. At boot it may have none yet, so a member falls
/// back to the one with which it is registered.
pub(super) fn find(directors: &BTreeSet<SocketAddr>, data_dir: &Path) -> Option<SocketAddr> {
    let assigned: Vec<_> = directors.iter().filter(|director| is_assigned(**director)).collect();
    match assigned[..] {
        [own] => Some(*own),
        _ => registered(data_dir).filter(|own| directors.contains(own)),
    }
}

fn registered(data_dir: &Path) -> Option<SocketAddr> {
    let file = File::open(data_dir.join(ADDRESS_FILE)).ok()?;
    read_text(file, MAX_FILE_BYTES).ok()?.trim().parse().ok()
}

/// Binding alone proves nothing under `ip_nonlocal_bind`, which machines with a proxy often set.
fn is_assigned(address: SocketAddr) -> bool {
    match address.ip() {
        // This sends nothing. The route lookup fails for a foreign source address.
        IpAddr::V4(ip) => {
            UdpSocket::bind((ip, 0)).and_then(|socket| socket.connect(address)).is_ok()
        }
        // The kernel picks the destination as the source if it can (RFC 6724 §5, rule 1).
        IpAddr::V6(ip) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))
            .and_then(|socket| socket.connect(address).and_then(|()| socket.local_addr()))
            .is_ok_and(|source| source.ip() == ip),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;
    use std::fs;

    #[test]
    fn assigned_address_comes_before_the_registered_one() {
        let dir = Scratch::new();
        let local = SocketAddr::from(([127, 0, 0, 1], 7400));
        let absent = SocketAddr::from(([192, 0, 2, 77], 7400));
        assert_eq!(find(&[absent].into(), dir.path()), None);
        fs::write(dir.path().join(ADDRESS_FILE), format!("{absent}\n")).unwrap();
        assert_eq!(find(&[absent].into(), dir.path()), Some(absent));
        assert_eq!(find(&[absent, local].into(), dir.path()), Some(local));
    }
}
