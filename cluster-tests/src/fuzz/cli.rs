//! `lvs-fuzz`: fuzzes each target in a child process, one per CPU at a time, and reports how to
//! reproduce failures.

use super::runner::{Failure, FuzzStats, fuzz, try_one};
use crate::fuzz_targets::{Target, targets};
use anyhow::{Context, Result, bail};
use clap::Parser;
use lvs_base::clock::{BootClock, Clock};
use rustix::process::{Resource, Rlimit, setrlimit};
use std::{
    cell::RefCell,
    fs::{self, File},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
    thread,
    time::Duration,
};

/// The address space limit of a child. Exceeding it kills the child, which counts as a failure.
const MEMORY_BYTES: u64 = 4 << 30;
/// A child that overruns its time by this much is considered hung.
const GRACE_S: u64 = 20;
/// With `--inputs`, a child is considered hung after this much CPU time per thousand inputs.
const HUNG_S: u64 = 120;
/// The slowdown from writing every input to the trace file.
const TRACE_SLOWDOWN: u64 = 20;

/// Fuzz the parsers of lvs-agent with mutated inputs.
#[derive(Parser, Debug)]
#[command(name = "lvs-fuzz")]
struct Args {
    /// Targets to fuzz [default: all].
    targets: Vec<String>,
    /// Total time for all targets, in seconds. Each gets at least one.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Try this many mutations per target (fewer for slow parsers) and do not time them, so that
    /// the result does not depend on the machine's speed.
    #[arg(long, conflicts_with = "seconds")]
    inputs: Option<u64>,
    /// Random seed. The same seed tries the same inputs.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Directory with one subdirectory of saved inputs per target, which are tried first.
    #[arg(long)]
    regressions: Option<PathBuf>,
    /// Directory for failing inputs.
    #[arg(long, default_value = ".")]
    out: PathBuf,
    /// List the targets.
    #[arg(long)]
    list: bool,
    /// Run the named target on this one input.
    #[arg(long)]
    replay: Option<PathBuf>,
    /// Fuzz one target in this process.
    #[arg(long, hide = true)]
    one: bool,
    /// Write every input to this file before trying it.
    #[arg(long, hide = true)]
    trace: Option<PathBuf>,
}

pub fn main() -> ExitCode {
    let args = Args::parse();
    match run(&args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            print_line(&format!("lvs-fuzz: {error:#}"));
            ExitCode::from(2)
        }
    }
}

fn print_line(text: &str) {
    crate::lab::report::line(text);
}

/// Returns true if no target failed.
fn run(args: &Args) -> Result<bool> {
    let mut wanted = targets();
    if let Some(unknown) =
        args.targets.iter().find(|name| !wanted.iter().any(|target| target.name == **name))
    {
        bail!("no target {unknown} (see --list)");
    }
    wanted.retain(|target| {
        args.targets.is_empty() || args.targets.iter().any(|name| name == target.name)
    });
    for target in &mut wanted {
        target.is_timed = args.inputs.is_none();
    }
    match (&args.replay, &wanted[..]) {
        _ if args.list => wanted.iter().for_each(|target| print_line(target.name)),
        (Some(file), [target]) => return replay(target, file),
        (Some(_), _) => bail!("--replay needs exactly one target"),
        (None, [target]) if args.one => return fuzz_one(args, target),
        (None, _) => return fuzz_all(args, &wanted),
    }
    Ok(true)
}

fn replay(target: &Target, file: &Path) -> Result<bool> {
    let input = fs::read(file).with_context(|| format!("read {}", file.display()))?;
    let mut stats = FuzzStats::default();
    Ok(match try_one(target, &input, &mut stats) {
        Ok(outcome) => {
            print_line(&format!(
                "{}: {outcome:?}, {} bytes of memory",
                target.name, stats.peak_bytes
            ));
            true
        }
        Err(failure) => {
            print_line(&format!("{}: {}", target.name, failure.what));
            false
        }
    })
}

/// Fuzzes one target, and saves a failing input.
fn fuzz_one(args: &Args, target: &Target) -> Result<bool> {
    let seconds =
        args.seconds.saturating_mul(if args.trace.is_some() { TRACE_SLOWDOWN } else { 1 });
    let hung_after_s = match args.inputs {
        Some(inputs) => HUNG_S * inputs.div_ceil(1000).max(1),
        None => seconds + GRACE_S,
    };
    setrlimit(Resource::Cpu, Rlimit { current: Some(hung_after_s), maximum: None })?;
    setrlimit(Resource::As, Rlimit { current: Some(MEMORY_BYTES), maximum: None })?;
    // Panics are reported together with their input, so silence the default hook.
    std::panic::set_hook(Box::new(|_| ()));
    let trace = RefCell::new(args.trace.as_ref().map(File::create).transpose()?);
    let note = |input: &[u8]| {
        if let Some(file) = &*trace.borrow() {
            let noted = file.set_len(input.len() as u64).and_then(|()| file.write_all_at(input, 0));
            noted.expect("the trace can be written");
        }
    };
    let mut stats = FuzzStats::default();
    for input in regressions(args, target)? {
        note(&input);
        if let Err(failure) = try_one(target, &input, &mut stats) {
            return report_failure(args, target, &failure);
        }
    }
    // The clock only decides when to stop, never what is tried. Reading it costs as much as a small
    // input.
    let begun = BootClock.now();
    let limit = Duration::from_secs(seconds);
    let is_over = |tried: u64| match args.inputs {
        Some(inputs) => tried - target.seeds.len() as u64 >= inputs / u64::from(target.time_factor),
        None => tried.is_multiple_of(64) && BootClock.now() - begun >= limit,
    };
    match fuzz(target, seed_of(args.seed, target.name), is_over, note) {
        Ok(FuzzStats { tried, accepted: taken, outcomes: answers, peak_bytes }) => {
            print_line(&format!(
                "ok   {:26} {tried:>9} inputs, {taken:>8} accepted, {answers:>4} distinct \
                 outcomes, peak {peak_bytes} bytes",
                target.name
            ));
            Ok(true)
        }
        Err(failure) => report_failure(args, target, &failure),
    }
}

/// Derives a per-target seed, independent of which other targets run.
fn seed_of(seed: u64, name: &str) -> u64 {
    name.bytes().fold(seed, |seed, byte| seed.wrapping_mul(0x0100_0000_01b3) ^ u64::from(byte))
}

fn regressions(args: &Args, target: &Target) -> Result<Vec<Vec<u8>>> {
    let Some(folder) = args
        .regressions
        .as_ref()
        .map(|folder| folder.join(target.name))
        .filter(|folder| folder.is_dir())
    else {
        return Ok(Vec::new());
    };
    let entries = fs::read_dir(&folder).with_context(|| format!("read {}", folder.display()))?;
    entries.map(|entry| Ok(fs::read(entry?.path())?)).collect()
}

fn report_failure(args: &Args, target: &Target, failure: &Failure) -> Result<bool> {
    let file = args.out.join(format!("{}-{}", target.name, seed_of(args.seed, &failure.what)));
    fs::create_dir_all(&args.out)
        .and_then(|()| fs::write(&file, &failure.input))
        .context("save the failing input")?;
    print_line(&format!("FIND {}: {}", target.name, failure.what));
    print_line(&format!(
        "     reproduce: scripts/fuzz {} --replay {}",
        target.name,
        file.display()
    ));
    Ok(false)
}

fn fuzz_all(args: &Args, wanted: &[Target]) -> Result<bool> {
    let names: Vec<&str> = wanted.iter().map(|target| target.name).collect();
    let per_cpu = names.len().div_ceil(thread::available_parallelism()?.get()).max(1);
    let seconds = (args.seconds / per_cpu as u64).max(1);
    let in_turn = |names: &[&str]| -> Result<bool> {
        names.iter().try_fold(true, |passed, name| Ok(passed & fuzz_in_child(args, name, seconds)?))
    };
    thread::scope(|scope| {
        let jobs: Vec<_> =
            names.chunks(per_cpu).map(|names| scope.spawn(move || in_turn(names))).collect();
        jobs.into_iter().try_fold(true, |passed, job| {
            Ok(passed & job.join().expect("only children run the parsers")?)
        })
    })
}

fn fuzz_in_child(args: &Args, target: &str, seconds: u64) -> Result<bool> {
    let status = child(args, target, seconds, None).status().context("start the fuzzer")?;
    // The child exits with 0, 1 or 2. Anything else is a crash.
    if !matches!(status.code(), Some(0..=2)) {
        fs::create_dir_all(&args.out)?;
        let file = args.out.join(format!("{target}-fatal-{}", args.seed));
        print_line(&format!(
            "FIND {target}: the process ended with {status}; rerunning with every input traced"
        ));
        let again =
            child(args, target, seconds, Some(&file)).status().context("start the fuzzer")?;
        print_line(&format!(
            "     ended with {again}; reproduce: scripts/fuzz {target} --replay {}",
            file.display()
        ));
    }
    Ok(status.success())
}

fn child(args: &Args, target: &str, seconds: u64, trace: Option<&Path>) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("this program is running"));
    command.arg("--one").arg(target).arg("--out").arg(&args.out);
    match args.inputs {
        Some(inputs) => command.args(["--inputs", &inputs.to_string()]),
        None => command.args(["--seconds", &seconds.to_string()]),
    };
    command.args(["--seed", &args.seed.to_string()]);
    for (name, value) in [("--regressions", args.regressions.as_deref()), ("--trace", trace)] {
        command.args(value.map(|value| [Path::new(name), value]).into_iter().flatten());
    }
    command
}
