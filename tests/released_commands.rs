//! Replays the recorded commands of the previous release against a mock agent. Each must exit with the
//! same code and print at least the same JSON.

#[path = "../cluster-tests/tests/releases/fixtures.rs"]
#[expect(dead_code, reason = "the release tests use the rest")]
mod fixtures;

use fixtures::{
    Exchange, Recording, assert_none, content_length, losses, previous_release, recordings, text,
    unpack,
};
use serde_json::Value;
use std::{
    fs,
    io::{self, BufRead, BufReader, Read, Write},
    mem::discriminant,
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
    process::{Command, Output},
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

/// Replays a command's recorded responses in order, repeating the last one for each route. A
/// request that the released command did not make gets another command's response.
struct MockAgent<'a> {
    own: Vec<Exchange>,
    others: &'a [Recording],
}

impl MockAgent<'_> {
    fn response(&mut self, request_line: &str) -> Option<Exchange> {
        let route = |request: &str| request.split([' ', '?']).take(2).collect::<Vec<_>>().join(" ");
        let fits = |exchange: &Exchange| route(&exchange.request) == route(request_line);
        let Some(first) = self.own.iter().position(fits) else {
            let mut all = self.others.iter().flat_map(|recording| &recording.exchanges);
            return all.rfind(|exchange| fits(exchange) && exchange.status == 200).cloned();
        };
        Some(if self.own[first + 1..].iter().any(fits) {
            self.own.remove(first)
        } else {
            self.own[first].clone()
        })
    }

    fn serve(&mut self, stream: &UnixStream) -> io::Result<()> {
        let mut reader = BufReader::new(stream);
        let mut head = String::new();
        while reader.read_line(&mut head)? > "\r\n".len() {}
        reader.read_exact(&mut vec![0; content_length(&head)])?;
        let not_found = || (404, r#"{"error":"no such request"}"#.to_owned());
        let (status, body) = self
            .response(&head)
            .map_or_else(not_found, |exchange| (exchange.status, exchange.response_body));
        write!(
            reader.get_mut(),
            "HTTP/1.1 {status} Recorded\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
    }
}

/// Runs this build in `dir`, whose agent.toml keeps it away from a real agent on this machine.
fn replay(dir: &Path, args: &[&str], mut agent: MockAgent<'_>) -> io::Result<Output> {
    let socket = dir.join("agent.sock");
    let config = dir.join("agent.toml");
    let text = format!(
        "node = 'd1'\nroles = ['director']\naddress = '192.0.2.11'\nsocket = {socket:?}\ndata_dir \
         = {:?}",
        dir.join("none")
    );
    fs::write(&config, text)?;
    let listener = UnixListener::bind(&socket)?;
    let is_done = AtomicBool::new(false);
    let output = thread::scope(|scope| {
        scope.spawn(|| {
            for stream in
                listener.incoming().flatten().take_while(|_| !is_done.load(Ordering::SeqCst))
            {
                // A command may hang up early. Its output shows whether that was right.
                let _ = agent.serve(&stream);
            }
        });
        let mut command = Command::new(env!("CARGO_BIN_EXE_lvs-agent"));
        let output = command
            .args(args)
            .current_dir(dir)
            .env_clear()
            .env("LVS_AGENT_CONFIG", &config)
            .output();
        is_done.store(true, Ordering::SeqCst);
        UnixStream::connect(&socket).and(output)
    });
    fs::remove_file(&socket).and(output)
}

/// Sentences may be reworded. All other values must be identical.
fn is_same_value(recorded: &Value, current: &Value) -> bool {
    recorded == current
        || (current.is_string() && recorded.as_str().is_some_and(|text| text.contains(' ')))
}

fn is_same_type(recorded: &Value, current: &Value) -> bool {
    recorded.is_null() || current.is_null() || discriminant(recorded) == discriminant(current)
}

fn problems(dir: &Path, recording: &Recording, others: &[Recording]) -> Vec<String> {
    let Some(args) = recording.command["args"].as_array() else { return Vec::new() };
    let args: Vec<&str> = args.iter().filter_map(Value::as_str).collect();
    let line = format!("lvs-agent {:.60}", args.join(" "));
    let mut own = recording.exchanges.clone();
    // A command that polled for a minute gets to its last responses sooner.
    if own.len() > 8 {
        own.drain(4..own.len() - 2);
    }
    let output = replay(dir, &args, MockAgent { own, others }).expect("the command runs");
    let exit = &recording.command["exit"];
    if *exit != output.status.code().unwrap_or(-1) {
        return vec![format!(
            "{line}: {}, was {exit}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        )];
    }
    if !args.contains(&"--json") {
        return Vec::new();
    }
    // These report on the program or the machine, and not on the agent's responses.
    let is_local = args.iter().any(|arg| ["version", "configure", "check"].contains(arg));
    let documents = |text: &[u8]| {
        serde_json::Deserializer::from_slice(text)
            .into_iter::<Value>()
            .map_while(Result::ok)
            .collect()
    };
    let recorded = documents(recording.command["stdout"].as_str().expect("a text").as_bytes());
    let current = documents(&output.stdout);
    losses(
        &format!("{line}: "),
        &recorded,
        &current,
        if is_local { is_same_type } else { is_same_value },
    )
}

/// The replay is about the output of `check`, not about whether it reads a file within 500 ms.
fn lift_check_timeout(file: &Path) {
    if file.exists() {
        let lifted =
            text(file).replace("check = { ", "check = { interval = '1h', timeout = '1h', ");
        fs::write(file, lifted).expect("a writable folder");
    }
}

#[test]
fn commands_keep_their_exit_codes_and_json() {
    let release = previous_release();
    let dir = std::env::temp_dir().join(format!("lvs-agent-replay-{}", std::process::id()));
    fs::create_dir(&dir).unwrap();
    unpack(&release.join("config"), &dir);
    lift_check_timeout(&dir.join("check.toml"));
    let all = recordings(&release);
    let found = all.iter().flat_map(|recording| problems(&dir, recording, &all)).collect();
    fs::remove_dir_all(&dir).unwrap();
    assert_none(&release, found);
}
