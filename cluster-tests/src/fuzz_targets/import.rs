//! Fuzz targets for the importers of other tools' configuration files.

use super::{Outcome, Target};
use lvs_import::{Import, ImportError, MemoryFiles, Options, Source};

const KEEPALIVED: &str = include_str!("../../../src/import/tests/master.conf");
const LDIRECTORD: &str = include_str!("../../../src/import/tests/ldirectord.cf");
const HA_CF: &str = include_str!("../../../src/import/tests/ha.cf");
const HARESOURCES: &str = include_str!("../../../src/import/tests/haresources");

/// Far below the real limit, so that loops reach it within the fuzzer's time per input.
const MAX_EXPANDED_BYTES: usize = 128 << 10;

type Importer = fn(&MemoryFiles, &Options) -> Result<Import, ImportError>;

pub fn targets() -> Vec<Target> {
    let heartbeat: Importer =
        |files, options| lvs_import::heartbeat("/ha.d".as_ref(), &[], options, files);
    vec![
        target("import-keepalived", "/keepalived.conf", KEEPALIVED, |files, options| {
            lvs_import::keepalived(&[Source::new("/keepalived.conf")], options, files)
        }),
        target("import-keepalived-pair", "/backup.conf", KEEPALIVED, |files, options| {
            lvs_import::keepalived(
                &["/keepalived.conf", "/backup.conf"].map(Source::new),
                options,
                files,
            )
        }),
        target("import-ldirectord", "/ha.d/ldirectord.cf", LDIRECTORD, |files, options| {
            lvs_import::ldirectord(&[Source::new("/ha.d/ldirectord.cf")], options, files)
        }),
        target("import-ha-cf", "/ha.d/ha.cf", HA_CF, heartbeat),
        target("import-haresources", "/ha.d/haresources", HARESOURCES, heartbeat),
    ]
}

/// The input replaces the file at `path`.
fn target(name: &'static str, path: &'static str, seed: &str, import: Importer) -> Target {
    let samples = MemoryFiles::default()
        .with("/keepalived.conf", KEEPALIVED)
        .with("/ha.d/ldirectord.cf", LDIRECTORD)
        .with("/ha.d/ha.cf", HA_CF)
        .with("/ha.d/haresources", HARESOURCES);
    let mut target = Target::new(name, vec![seed.into()], 1 << 20, move |bytes| {
        let max_expanded_bytes = Some(MAX_EXPANDED_BYTES);
        let options =
            Options { modernize: bytes.len() % 2 == 0, max_expanded_bytes, ..Options::default() };
        let result = import(&samples.clone().with(path, bytes), &options);
        assert!(!matches!(result, Err(ImportError::Inexpressible(_))), "{result:?}");
        Outcome::from(result.map(|import| import.report.to_string()))
    });
    target.memory = (200, 200 * MAX_EXPANDED_BYTES);
    // An import parses the cluster file and every agent.toml, each in several rounds.
    target.time_factor = 10;
    target
}
