//! Sizes a director's IPVS connection table through modprobe.d(5), before the module is loaded.

use lvs_base::{errors::with_sources, io::durable};
use lvs_kernel::{
    io::table_size,
    table_size::{LoadedTable, MODPROBE_FILE, PARAMETER},
};
use std::{fs, path::Path};

/// Writes the setting unless there is one. Returns a warning if it does not take effect now.
pub(super) fn configure() -> Option<String> {
    if table_size::set_by().is_some() {
        return None;
    }
    let path = Path::new(MODPROBE_FILE);
    let bits = table_size::machine_bits();
    let text = format!(
        "# Written by `lvs-agent configure`, which never changes an existing setting.\n\
         # The IPVS connection table has 2^{PARAMETER} buckets.\n\
         options ip_vs {PARAMETER}={bits}\n"
    );
    // If the directory cannot be created, the write below reports it.
    let _ = path.parent().map(fs::create_dir_all);
    if let Err(error) = durable::write_world_readable(path, text.as_bytes()) {
        return Some(format!(
            "the IPVS connection table keeps its default size: {}",
            with_sources(&error)
        ));
    }
    pending(table_size::loaded()?, bits)
}

/// The module is never reloaded here: that would drop every service and connection.
fn pending(loaded: LoadedTable, bits: u32) -> Option<String> {
    let present = 1_u64 << loaded.bits;
    let wanted = 1_u64 << bits;
    (present < wanted).then(|| {
        if loaded.built_in {
            format!(
                "IPVS is built into this kernel with {present} connection buckets: for {wanted}, \
                 add \
                 `ip_vs.{PARAMETER}={bits}` to the kernel command line and reboot"
            )
        } else {
            format!(
                "ip_vs is already loaded with {present} connection buckets: it gets {wanted} at \
                 the next reboot"
            )
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_only_about_a_smaller_table() {
        let warning = |bits, built_in| pending(LoadedTable { bits, built_in }, 20);
        assert!(
            warning(12, false)
                .unwrap()
                .ends_with("4096 connection buckets: it gets 1048576 at the next reboot")
        );
        assert!(
            warning(12, true)
                .unwrap()
                .contains("`ip_vs.conn_tab_bits=20` to the kernel command line")
        );
        assert_eq!((warning(20, false), warning(22, true)), (None, None));
    }
}
