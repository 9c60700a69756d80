//! A plugin for the tests. Each of its exports performs a list of words, such as `write /a text fail`.

use nexus_plugin::{self as nexus, HookCall, Plugin, Request, Result, Value, Verdict};

struct Probe;

impl Plugin for Probe {
    fn hook(call: &HookCall) -> Result<Verdict> {
        let words = String::from_utf8(call.content.clone().unwrap_or_default())?;
        Ok(Verdict::Rewrite(perform(&words)?.into()))
    }

    fn command(_: &str, arguments: &[String]) -> Result<String> {
        perform(&arguments.join(" "))
    }

    fn step(_: &str, input: Value) -> Result<Value> {
        Ok(perform(input["words"].as_str().unwrap_or_default())?.into())
    }

    fn start() -> Result<()> {
        perform(&nexus::setting("start")?).map(drop)
    }

    fn stop() -> Result<()> {
        perform(&nexus::setting("stop")?).map(drop)
    }
}

nexus::export!(Probe);

fn perform(words: &str) -> Result<String> {
    let (mut words, mut output) = (words.split_whitespace(), String::new());
    while let Some(verb) = words.next() {
        let mut next = || words.next().ok_or("an argument is missing");
        match verb {
            "read" => output += &String::from_utf8(nexus::read(next()?)?)?,
            "perform" => output += &perform(&String::from_utf8(nexus::read(next()?)?)?)?,
            "list" => output += &nexus::read_dir(next()?)?.join(" "),
            "write" => nexus::write(next()?, next()?)?,
            "remove" => nexus::remove(next()?)?,
            "setting" => output += &nexus::setting(next()?)?,
            "post" => output += &post(next()?, next()?)?,
            "panic" => panic!("as asked"),
            "loop" => loop {
                std::hint::black_box(());
            },
            "grow" => drop(std::hint::black_box(vec![1_u8; 100 << 20])),
            _ => return Err(format!("cannot {verb}").into()),
        }
    }
    Ok(output)
}

fn post(url: &str, body: &str) -> Result<String> {
    let response = nexus::fetch(&Request {
        method: "POST".into(),
        url: url.into(),
        headers: vec![("authorization".into(), nexus::setting("token")?)],
        body: body.into(),
    })?;
    Ok(response.status.to_string())
}
