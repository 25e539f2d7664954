//! The `skep` command, for `cargo install skep --features cli`.

fn main() -> std::process::ExitCode {
    skep_cli::run(std::env::args_os())
}
