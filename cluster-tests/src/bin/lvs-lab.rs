//! Entry point of the lab: a multicall binary, linked under the name of each command.

fn main() -> std::process::ExitCode {
    cluster_tests::lab::cli::main()
}
