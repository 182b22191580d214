//! Decides which local files the checks of a cluster file may read.
//!
//! Whoever may change the cluster file chooses both a path and the server that gets its content.
//! The decision is made on the opened file, so no link, mount or rename can evade it.

use crate::local::io::planted;
use lvs_base::io::local_users::Planted;
use lvs_config::{
    AgentConfig,
    agent::{DEFAULT_DATA_DIR, DEFAULT_FILE},
};
use lvs_model::check::secret_file::SECRETS_DIRECTORY;
use rustix::fs::{Mode, OFlags};
use std::{
    fs::{self, File, Metadata},
    io,
    os::{fd::AsRawFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
    sync::{Arc, LazyLock, PoisonError, RwLock},
};

/// The statfs(2) types of proc, sysfs, debugfs, tracefs, securityfs, efivarfs and configfs.
const KERNEL_FILE_SYSTEMS: [u32; 7] =
    [0x9fa0, 0x6265_6572, 0x6462_6720, 0x7472_6163, 0x7363_6673, 0xde5e_81e4, 0x6265_6570];

/// The policy of the whole process.
static POLICY: LazyLock<RwLock<Arc<FilePolicy>>> = LazyLock::new(RwLock::default);

/// Protects the files of the agent whose `config` is at `path` from all checks of this process, and
/// applies its `secret_dirs`. Until then, the default locations are protected.
pub fn restrict_check_files(config: &AgentConfig, path: &Path) {
    *POLICY.write().unwrap_or_else(PoisonError::into_inner) =
        Arc::new(FilePolicy::for_path(config, path));
}

/// Adds a directory to the `secret_dirs` of the whole process.
#[cfg(test)]
pub(crate) fn allow_secrets_in(directory: &Path) {
    let mut policy = POLICY.write().unwrap_or_else(PoisonError::into_inner);
    let secret_dirs = [&policy.secret_dirs[..], &[directory.to_owned()]].concat();
    *policy = Arc::new(FilePolicy { secret_dirs, ..FilePolicy::default() });
}

/// Opens a regular file that the cluster file names. May block on a network file system.
pub(crate) fn open(path: impl AsRef<Path>, content: FileContent) -> io::Result<File> {
    let policy = POLICY.read().unwrap_or_else(PoisonError::into_inner).clone();
    policy.open(path.as_ref(), content)
}

/// Returns the reason if [`open`] refuses the file, as opposed to failing.
pub(crate) fn refusal(path: &Path, content: FileContent) -> Option<String> {
    let error = open(path, content).err()?;
    match Planted::cause_of(&error) {
        Some(planted) => Some(planted.to_string()),
        None => {
            let refused: &Refused = error.get_ref()?.downcast_ref()?;
            Some(format!("{} is {refused}", path.display()))
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum Refused {
    #[error(
        "refused, since it is outside `secret_dirs`: move it to {SECRETS_DIRECTORY}, or add its \
         directory in agent.toml"
    )]
    Outside,
    #[error("refused, since it belongs to the agent itself: give the check a file of its own")]
    OfAgent,
    #[error("refused, since it belongs to the kernel or a process: give the check a regular file")]
    OfKernel,
}

/// The part of a file that a check uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FileContent {
    /// A password or a payload.
    Secret,
    /// A private key, which is never sent.
    Key,
    /// PEM certificates, which are public. Nothing else in the file is used or quoted.
    Certificates,
    /// A weight or a PID, which `status` shows. It may come from /proc or /sys.
    Number,
}

struct FilePolicy {
    /// The only directories from which secrets and keys are read.
    secret_dirs: Vec<PathBuf>,
    /// agent.toml, and the keys and passwords that it names. They may be in one of those directories.
    own_secrets: Vec<PathBuf>,
    data_dir: PathBuf,
}

impl Default for FilePolicy {
    fn default() -> Self {
        Self {
            secret_dirs: vec![SECRETS_DIRECTORY.into()],
            own_secrets: vec![DEFAULT_FILE.into()],
            data_dir: DEFAULT_DATA_DIR.into(),
        }
    }
}

impl FilePolicy {
    fn for_path(config: &AgentConfig, path: &Path) -> Self {
        let mut own_secrets = config.secret_files();
        own_secrets.push(std::path::absolute(path).unwrap_or_else(|_| path.to_owned()));
        Self {
            secret_dirs: [&config.secret_dirs[..], &[SECRETS_DIRECTORY.into()]].concat(),
            own_secrets,
            data_dir: config.data_dir.clone(),
        }
    }

    fn open(&self, path: &Path, content: FileContent) -> io::Result<File> {
        planted::check(path)?;
        let found = LocatedFile::at(path)?;
        match self.refusal(&found, content) {
            Some(why) => Err(io::Error::new(io::ErrorKind::PermissionDenied, why)),
            None => File::open(link_to(&found.handle)),
        }
    }

    fn refusal(&self, found: &LocatedFile, content: FileContent) -> Option<Refused> {
        let is_in = |roots: &[PathBuf]| roots.iter().any(|root| found.is_within(root));
        match content {
            FileContent::Number => is_in(&self.own_secrets).then_some(Refused::OfAgent),
            _ if found.is_of_kernel => Some(Refused::OfKernel),
            FileContent::Certificates => None,
            _ if is_in(&self.own_secrets) || found.is_within(&self.data_dir) => {
                Some(Refused::OfAgent)
            }
            FileContent::Secret | FileContent::Key => {
                (!is_in(&self.secret_dirs)).then_some(Refused::Outside)
            }
        }
    }
}

/// The device and inode of a file.
type FileIdentity = (u64, u64);

fn identity(metadata: &Metadata) -> FileIdentity {
    (metadata.dev(), metadata.ino())
}

fn identity_at(path: &Path) -> Option<FileIdentity> {
    fs::metadata(path).ok().as_ref().map(identity)
}

fn link_to(handle: &File) -> String {
    format!("/proc/self/fd/{}", handle.as_raw_fd())
}

/// A regular file that has been located, but not opened for reading.
struct LocatedFile {
    handle: File,
    identity: FileIdentity,
    /// The directories above it.
    ancestors: Vec<FileIdentity>,
    is_of_kernel: bool,
}

impl LocatedFile {
    fn at(path: &Path) -> io::Result<Self> {
        // `O_PATH` does not reach a device's driver. Merely opening /dev/watchdog would arm it.
        let handle =
            File::from(rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?);
        let metadata = handle.metadata()?;
        if !metadata.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        let path = fs::read_link(link_to(&handle))?;
        let file_system = rustix::fs::fstatfs(&handle)?.f_type as u32;
        Ok(Self {
            identity: identity(&metadata),
            ancestors: path.ancestors().skip(1).filter_map(identity_at).collect(),
            is_of_kernel: KERNEL_FILE_SYSTEMS.contains(&file_system),
            handle,
        })
    }

    /// True if `root` is this file, or a directory above it.
    fn is_within(&self, root: &Path) -> bool {
        identity_at(root)
            .is_some_and(|root| root == self.identity || self.ancestors.contains(&root))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;
    use std::os::unix::fs::symlink;

    const OWN: [&str; 8] = [
        "etc/node.toml",
        "data/node.key",
        "etc/tls.key",
        "etc/http.key",
        "etc/http.password",
        "etc/headers",
        "etc/sign",
        "etc/smtp",
    ];

    /// A machine of dummy files. `keys` go into its agent.toml.
    fn machine(keys: &str) -> (Scratch, FilePolicy) {
        let scratch = Scratch::new();
        let root = scratch.path();
        for name in OWN.into_iter().chain(["etc/probe", "checks/probe"]) {
            fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
            fs::write(root.join(name), "1234\n").unwrap();
        }
        let text = format!(
            "roles = 'director'\naddress = '10.0.0.11'\ndata_dir = '~/data'\n{keys}\n\
             tls = {{ certificate = '/c', key = '~/etc/tls.key', ca = '/c' }}\n\
             [http]\nlisten = '127.0.0.1:1'\ncertificate = '/c'\nkey = '~/etc/http.key'\n\
             password_file = '~/etc/http.password'\n\
             [[notify]]\nurl = 'https://a.test/'\nformat = 'feishu'\n\
             headers_file = '~/etc/headers'\nsecret_file = '~/etc/sign'\n\
             [[notify]]\nsmtp = 'a.test'\nfrom = 'a@a.test'\nto = 'a@a.test'\nuser = 'a'\n\
             password_file = '~/etc/smtp'\n"
        );
        let text = text.replace('~', root.to_str().unwrap());
        let config = AgentConfig::parse("node.toml", &text, "d1").unwrap();
        let policy = FilePolicy::for_path(&config, &root.join("etc/node.toml"));
        (scratch, policy)
    }

    fn is_refused(policy: &FilePolicy, path: &Path, content: FileContent) -> bool {
        match policy.open(path, content) {
            Ok(_) => false,
            Err(error) if error.to_string().starts_with("refused, since ") => true,
            Err(error) => panic!("{}: {error}", path.display()),
        }
    }

    #[test]
    fn secrets_outside_check_secrets_are_refused_by_default() {
        let (scratch, policy) = machine("");
        for content in [FileContent::Secret, FileContent::Key] {
            assert!(is_refused(&policy, &scratch.path().join("checks/probe"), content));
        }
    }

    #[test]
    fn agents_own_secrets_are_refused_in_a_listed_directory() {
        let (scratch, policy) = machine("secret_dirs = ['~']");
        let at = |name: &str| scratch.path().join(name);
        for (number, name) in OWN.into_iter().enumerate() {
            let link = at(&format!("checks/{number}"));
            symlink(at(name), &link).unwrap();
            for path in [at(name), at("checks/..").join(name), link] {
                assert!(is_refused(&policy, &path, FileContent::Secret), "{}", path.display());
            }
        }
        let file = policy.open(&at("etc/probe"), FileContent::Secret).unwrap();
        assert_eq!(io::read_to_string(file).unwrap(), "1234\n");
    }

    #[test]
    fn secret_dirs_confine_only_secrets() {
        let (scratch, policy) = machine("secret_dirs = ['~/checks']");
        let at = |name: &str| scratch.path().join(name);
        symlink(at("etc/probe"), at("checks/out")).unwrap();
        assert!(!is_refused(&policy, &at("checks/probe"), FileContent::Secret));
        for name in ["etc/probe", "checks/out", "checks/../etc/probe"] {
            let refused = [FileContent::Secret, FileContent::Certificates, FileContent::Number]
                .map(|content| is_refused(&policy, &at(name), content));
            assert_eq!(refused, [true, false, false], "{name}");
        }
    }

    #[test]
    fn numbers_are_not_read_from_credentials() {
        let (scratch, policy) = machine("");
        for name in ["etc/node.toml", "etc/smtp"] {
            assert!(is_refused(&policy, &scratch.path().join(name), FileContent::Number), "{name}");
        }
    }

    #[test]
    fn kernel_files_give_only_numbers() {
        let (scratch, policy) = machine("");
        let link = scratch.path().join("link");
        let pipe = scratch.path().join("pipe");
        symlink("/proc/self/oom_score", &link).unwrap();
        let refused = [FileContent::Secret, FileContent::Certificates, FileContent::Number]
            .map(|content| is_refused(&policy, &link, content));
        assert_eq!(refused, [true, true, false]);
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, Mode::RWXU).unwrap();
        for path in [&pipe, scratch.path(), Path::new("/dev/null")] {
            let error = policy.open(path, FileContent::Number).unwrap_err();
            assert_eq!(error.to_string(), "not a regular file");
        }
    }
}
