//! Carries out a command line and gives its exit code.

use std::io::{self, IsTerminal as _, Write};
use std::path::Path;
use std::process::ExitCode;

use clap::CommandFactory as _;
use k8s_openapi::jiff::Timestamp;
use outrigger_resources::{completion, output};
use outrigger_text::error_chain;

use crate::args::{Args, Command, Form, Target};
use crate::control::{Request, Response};
use crate::environment;
use crate::errors::LocalError;
use crate::runner::run;
use crate::screen::{self, Screen};
use crate::setup::Options;
use crate::{list, logs, roll, speak};

/// Carries out the command line; errors are printed on standard error.
pub async fn execute(args: Args) -> ExitCode {
    match carry_out(args.command).await {
        Ok(code) => code,
        Err(error) => {
            // If standard error is closed, the error cannot be reported.
            output::line(&mut io::stderr(), &format!("outrigger-local: {}", error_chain(&error))).ok();
            ExitCode::from(error.exit_code())
        }
    }
}

async fn carry_out(command: Command) -> Result<ExitCode, LocalError> {
    let (target, request, form) = match command {
        Command::Up(up) => return start(up.options(io::stdout().is_terminal())).await,
        Command::List { data_dir, output } => return print_list(&data_dir, output),
        Command::Logs(how) => {
            return logs::print(&how, &how.target.layout(), &mut io::stdout())
                .await
                .map(|()| ExitCode::SUCCESS);
        }
        Command::Completion { shell } => {
            output::line(&mut io::stdout(), &completion::script(shell, Args::command())).ok();
            return Ok(ExitCode::SUCCESS);
        }
        Command::Roll(how) => return roll::roll(&how, &mut io::stdout()).await.map(|()| ExitCode::SUCCESS),
        Command::Env { target } => return reach(target, None).await,
        Command::Exec { target, command } => return reach(target, Some(&command)).await,
        Command::Scale { target, replicas } => (target, Request::Scale { replicas }, Form::Table),
        Command::Status { target, output } => (target, Request::Status, output),
        Command::Stop { target } => (target, Request::Stop, Form::Table),
        Command::Delete { target } => (target, Request::Delete, Form::Table),
        Command::Wipe { target, ordinal: pod, force } if pod.is_arbiter() => {
            (target, Request::WipeArbiter { force }, Form::Table)
        }
        Command::Wipe { target, ordinal: pod, force } => {
            (target, Request::Wipe { ordinal: pod.ordinal, force }, Form::Table)
        }
    };
    let response = speak_to(target, &request).await?;
    Ok(print(&mut io::stdout(), &mut io::stderr(), &response, form))
}

async fn start(options: Options) -> Result<ExitCode, LocalError> {
    let redraw = !options.plain;
    let mut stdout = io::stdout();
    run(options, Screen::new(&mut stdout, redraw)).await.map(|()| ExitCode::SUCCESS)
}

async fn speak_to(target: Target, request: &Request) -> Result<Response, LocalError> {
    speak::speak(&target.name, &target.layout(), request).await
}

fn print_list(directory: &Path, form: Form) -> Result<ExitCode, LocalError> {
    let entries = list::find(directory, Timestamp::now().as_second())?;
    let written = match form {
        Form::Json => {
            output::line(&mut io::stdout(), &serde_json::to_string_pretty(&entries).unwrap_or_default())
        }
        Form::Table if entries.is_empty() => {
            output::line(&mut io::stderr(), &format!("No clusters found in {}.", directory.display()))
        }
        Form::Table => output::line(&mut io::stdout(), list::render(&entries).trim_end()),
    };
    written.ok();
    Ok(ExitCode::SUCCESS)
}

/// Prints the variables by which a run is reached, or replaces this process by a command that has them.
async fn reach(target: Target, command: Option<&[String]>) -> Result<ExitCode, LocalError> {
    let response = speak_to(target, &Request::Status).await?;
    let Response::Status { view } = &response else {
        return Ok(print(&mut io::stdout(), &mut io::stderr(), &response, Form::Table));
    };
    let variables = environment::variables(view)?;
    match command {
        Some(command) => Err(environment::become_command(command, variables)),
        None => {
            output::line(&mut io::stdout(), &environment::exports(&variables)).ok();
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn print(out: &mut dyn Write, err: &mut dyn Write, response: &Response, form: Form) -> ExitCode {
    let (written, code) = match (response, form) {
        (Response::Done { text }, _) => (output::line(out, text), ExitCode::SUCCESS),
        (Response::Refused { text, misasked }, _) => {
            let code = if *misasked { ExitCode::from(2) } else { ExitCode::FAILURE };
            (output::line(err, &format!("outrigger-local: {text}")), code)
        }
        (Response::Ending, _) => (output::line(err, "outrigger-local: the run is ending"), ExitCode::FAILURE),
        (Response::Status { view }, Form::Table) => {
            (output::line(out, screen::render(view).trim_end()), ExitCode::SUCCESS)
        }
        (Response::Status { view }, Form::Json) => {
            let json = serde_json::to_string_pretty(view).unwrap_or_default();
            (output::line(out, &json), ExitCode::SUCCESS)
        }
    };
    // An output that was closed early (`| head`) is no error.
    written.ok();
    code
}
