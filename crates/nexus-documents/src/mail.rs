//! Extracts the text of e-mail messages: the subject, sender, recipients, date, body, attachment
//! names and attached messages.

use mail_parser::{Address, Message, MessageParser, MimeHeaders, PartType};
use nexus_kernel::Result;

use crate::{broken, end_paragraph, omitted};

/// The greatest depth to which messages inside messages are read.
const DEPTH_MAX: usize = 16;

pub(crate) fn text(bytes: &[u8]) -> Result<String> {
    let message = MessageParser::default().parse(bytes);
    let message = message.ok_or_else(|| broken("e-mail", "it has no header"))?;
    Ok(message_text(&message, 0))
}

fn message_text(message: &Message<'_>, depth: usize) -> String {
    if depth > DEPTH_MAX {
        return omitted("deeply nested message");
    }
    let mut text = format!("# {}\n\n", message.subject().unwrap_or("No subject"));
    let attached: Vec<_> = message
        .attachments()
        .filter_map(MimeHeaders::attachment_name)
        .collect();
    let facts = [
        ("From", people(message.from())),
        ("To", people(message.to())),
        ("Cc", people(message.cc())),
        (
            "Date",
            message
                .date()
                .map(mail_parser::DateTime::to_rfc3339)
                .unwrap_or_default(),
        ),
        ("Attached", attached.join(", ")),
    ];
    for (name, value) in facts.iter().filter(|(_, value)| !value.is_empty()) {
        text += &format!("{name}: {value}\n");
    }
    // The plain alternative to an HTML body is often only a notice. Other plain parts are included.
    for part in message.html_bodies() {
        end_paragraph(&mut text);
        match &part.body {
            PartType::Text(body) => text += body,
            PartType::Html(body) => text += &crate::html::text(body),
            _ => {}
        }
    }
    for attached in message.attachments().filter_map(|part| part.message()) {
        end_paragraph(&mut text);
        text += &message_text(attached, depth + 1);
    }
    text
}

fn people(addresses: Option<&Address<'_>>) -> String {
    let people = addresses.into_iter().flat_map(Address::iter);
    let people = people.map(|one| {
        [one.name(), one.address()]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join(" ")
    });
    people.collect::<Vec<_>>().join(", ")
}
