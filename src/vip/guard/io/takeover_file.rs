//! The file `takeover` in the data directory, by which `lvs-agent takeover` controls an agent that
//! runs beside keepalived.
//!
//! A worker that finds it at startup leaves the kernel alone, until the file names the VIP groups
//! to adopt. It then deletes the file.

use lvs_base::io::durable::ignore_not_found;
use lvs_model::VipName;
use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

const WAIT: &str = "wait";
const ADOPT: &str = "adopt";

/// The content of the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TakeoverStage {
    /// keepalived still manages the addresses and the IPVS table.
    Wait,
    /// keepalived has stopped. It was MASTER of these groups.
    Adopt(BTreeSet<VipName>),
}

impl TakeoverStage {
    /// Returns `None` if there is no file. Any content that is not understood means
    /// [`Self::Wait`], which changes nothing.
    pub fn read(data_dir: &Path) -> Option<Self> {
        match fs::read_to_string(path(data_dir)) {
            Ok(text) => Some(Self::parse(&text).unwrap_or(Self::Wait)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(_) => Some(Self::Wait),
        }
    }

    /// Replaces the file atomically. There is no fsync, because no router advertises meanwhile.
    pub fn write(&self, data_dir: &Path) -> io::Result<()> {
        let words: Vec<&str> = match self {
            Self::Wait => vec![WAIT],
            Self::Adopt(groups) => {
                [ADOPT].into_iter().chain(groups.iter().map(VipName::as_str)).collect()
            }
        };
        let temporary = path(data_dir).with_extension("new");
        fs::write(&temporary, words.join("\n") + "\n")?;
        fs::rename(temporary, path(data_dir))
    }

    pub fn remove(data_dir: &Path) -> io::Result<()> {
        ignore_not_found(fs::remove_file(path(data_dir)))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        lines.next().filter(|first| *first == ADOPT)?;
        lines.map(|name| name.parse().ok()).collect::<Option<_>>().map(Self::Adopt)
    }
}

fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("takeover")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_round_trip_and_garbage_means_wait() {
        let dir = std::env::temp_dir().join(format!("lvs-agent-takeover-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        assert_eq!(TakeoverStage::read(&dir), None);
        let groups = ["VI_1", "web"].map(|name| name.parse().unwrap()).into();
        for stage in
            [TakeoverStage::Wait, TakeoverStage::Adopt([].into()), TakeoverStage::Adopt(groups)]
        {
            stage.write(&dir).unwrap();
            assert_eq!(TakeoverStage::read(&dir), Some(stage));
        }
        for garbage in ["", "adopt\nnot a name\n"] {
            fs::write(path(&dir), garbage).unwrap();
            assert_eq!(TakeoverStage::read(&dir), Some(TakeoverStage::Wait));
        }
        TakeoverStage::remove(&dir).unwrap();
        assert_eq!(TakeoverStage::read(&dir), None);
        fs::remove_dir_all(dir).unwrap();
    }
}
