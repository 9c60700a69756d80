//! From the words that were typed to a command, with the options that [`Cli`] has no fields for.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, CommandFactory, FromArgMatches};
use nexus_client::Fingerprint;

use crate::args::Cli;
use crate::connection::Extras;
use crate::profile::Profile;
use crate::report::{self, Voice};
use crate::{habits, zones};

const GLOBAL: &str = "Global options";
/// The commands that take `-q` and `-v` after their name, too. To others, such as `grep`, they
/// mean something else.
const WITH_VOICE: [&str; 11] = [
    "chmod", "cp", "edit", "import", "ln", "mkdir", "mv", "rm", "rollback", "write", "zone",
];

impl Cli {
    /// Reads what was typed, or ends the process with why it cannot.
    #[must_use]
    pub fn parse_whole(mut words: Vec<OsString>) -> (Self, Extras) {
        let mut command = command();
        habits::translate(&mut command, &mut words);
        let (matches, zone) = zones::read(&mut command, words);
        let mut cli = Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        let extras = Extras {
            fingerprint: matches
                .get_one::<Option<Fingerprint>>("fingerprint")
                .copied()
                .flatten(),
            key_of_profile: true,
            url_of_profile: matches.value_source("url") == Some(ValueSource::DefaultValue),
        };
        // What is wrong with a profile is said by the commands that need a node.
        if extras.url_of_profile
            && let Ok(Some(profile)) = Profile::load()
        {
            cli.connection.url = profile.url;
        }
        if let Some(zone) = zone {
            cli.connection.url = format!("{}/zone:{zone}", zones::of_node(&cli.connection.url));
        }
        report::speak(voice(&matches));
        (cli, extras)
    }
}

fn command() -> Command {
    let fingerprint = Arg::new("fingerprint")
        .long("fingerprint")
        .value_name("SHA256")
        .env("NEXUS_FINGERPRINT")
        .value_parser(|text: &str| {
            let given = Some(text).filter(|text| !text.is_empty());
            given.map(str::parse::<Fingerprint>).transpose()
        })
        .help(
            "The certificate that an https:// node must show, as it printed it; it is remembered",
        );
    let global = [zones::flag(), fingerprint].map(|flag| flag.global(true).help_heading(GLOBAL));
    let switch = |name: &'static str, short, help: &'static str| {
        let flag = Arg::new(name).long(name).short(short).help(help);
        flag.action(ArgAction::SetTrue).help_heading(GLOBAL)
    };
    let voices = [
        switch(
            "quiet",
            'q',
            "Print no notes, no progress, and nothing of a change that has worked",
        ),
        switch(
            "verbose",
            'v',
            "Tell of every change, and which node and key are used",
        ),
    ];
    let command = Cli::command().args(global).args(&voices);
    command.mut_subcommands(|own| match WITH_VOICE.contains(&own.get_name()) {
        true => own.args(voices.clone().map(|flag| flag.global(true))),
        false => own,
    })
}

fn voice(matches: &ArgMatches) -> Voice {
    let own = matches.subcommand();
    let own = own.filter(|(name, _)| WITH_VOICE.contains(name));
    let says = |flag| matches.get_flag(flag) || own.is_some_and(|(_, own)| own.get_flag(flag));
    match (says("quiet"), says("verbose")) {
        (true, _) => Voice::Quiet,
        (_, true) => Voice::Verbose,
        _ => Voice::Usual,
    }
}
