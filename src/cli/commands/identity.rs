//! `lvs-agent identity`: manages client certificates for the remote API.

use super::{palette, print_change, print_json, print_table};
use crate::{
    CommandFailure, Exit,
    args::{IdentityCommand, IdentityCreateArgs},
    render, terminal,
};
use lvs_api::{Client, CreatedIdentity, IdentityRequest};
use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

pub(super) async fn run(
    client: &Client,
    command: &IdentityCommand,
) -> Result<Exit, CommandFailure> {
    match command {
        IdentityCommand::Create(args) => create(client, args).await?,
        IdentityCommand::List(args) => {
            let identities = client.identities().await?;
            if args.json {
                print_json(&identities)?;
            } else {
                print_table(&render::identities(&identities, palette()), "no remote identities")?;
            }
        }
        IdentityCommand::Revoke(args) => {
            let name = &args.name;
            client.revoke_identity(name).await?;
            if args.json {
                print_change(&serde_json::json!({ "revoked": name }), true)?;
            } else {
                terminal::print(&format!("revoked the certificate of {name}\n"))?;
            }
        }
    }
    Ok(Exit::Ok)
}

async fn create(client: &Client, args: &IdentityCreateArgs) -> Result<(), CommandFailure> {
    if args.json && args.output.as_deref() == Some(Path::new("-")) {
        let line = "--json and --output - cannot both use stdout: use --output FILE";
        return Err(CommandFailure::new(Exit::Invalid, line.to_owned()));
    }
    let path = args.output.clone().unwrap_or_else(|| PathBuf::from(format!("{}.pem", args.name)));
    // Create the file first: if it could not be written later, the key would be lost.
    let file = if path == Path::new("-") { None } else { Some(PendingFile::create(&path)?) };
    let request = IdentityRequest {
        name: args.name.clone(),
        access: args.access(),
        ttl_s: args.ttl.as_secs(),
    };
    let CreatedIdentity { bundle, status } = client.create_identity(&request).await?;
    let bundle = Zeroizing::new(bundle);
    super::rotate::warn_if_ca_ends(client, "identity").await;
    let Some(file) = file else {
        super::output::protect_stdout();
        return terminal::print(&bundle);
    };
    file.finish(&bundle)?;
    if args.json {
        let file = path.display().to_string();
        let name = &status.name;
        let access = status.access;
        let certificate = status.certificate;
        let end = status.expires_unix_s;
        return print_change(
            &serde_json::json!({
                "name": name,
                "access": access,
                "certificate": certificate,
                "expires_unix_s": end,
                "file": file,
            }),
            true,
        );
    }
    terminal::print(&render::identity(&status, &path.display().to_string()))
}

/// A new file with mode 0600. It is deleted on drop unless it was finished.
struct PendingFile<'a> {
    path: &'a Path,
    file: Option<File>,
}

impl<'a> PendingFile<'a> {
    fn create(path: &'a Path) -> Result<Self, CommandFailure> {
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let file = file.map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => {
                let line = format!(
                    "{} already exists: move it away, or choose another file with --output",
                    path.display()
                );
                CommandFailure::new(Exit::Invalid, line)
            }
            _ => write_error(path, &error),
        })?;
        Ok(Self { path, file: Some(file) })
    }

    fn finish(mut self, text: &str) -> Result<(), CommandFailure> {
        let written = self
            .file
            .as_mut()
            .map_or(Ok(()), |file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
        written.map_err(|error| write_error(self.path, &error))?;
        self.file = None;
        Ok(())
    }
}

impl Drop for PendingFile<'_> {
    fn drop(&mut self) {
        if self.file.is_some() {
            // A leftover empty file is harmless.
            let _ = std::fs::remove_file(self.path);
        }
    }
}

fn write_error(path: &Path, error: &io::Error) -> CommandFailure {
    CommandFailure::new(Exit::Failed, format!("cannot write {}: {error}", path.display()))
}
