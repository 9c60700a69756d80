//! The JSON-RPC 2.0 envelope: parsing requests and building responses.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::error::RpcError;

/// A well-formed request.
pub struct Request<'a> {
    /// The request's id as raw JSON, to be echoed in the response.
    pub id: &'a str,
    pub(crate) method: Cow<'a, str>,
    /// The parameters, as the text of a JSON object.
    pub params: &'a str,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Raw<'a> {
    #[serde(borrow)]
    jsonrpc: Option<&'a RawValue>,
    #[serde(borrow)]
    id: Option<&'a RawValue>,
    #[serde(borrow)]
    method: Option<Cow<'a, str>>,
    #[serde(borrow)]
    params: Option<&'a RawValue>,
}

const NOT_ONE_CALL: &str = "a request must be one JSON object with jsonrpc, id, method and params";

/// Parses a request that was sent to the URL of `method`. An error is returned with the id to echo.
pub fn open<'a>(body: &'a [u8], method: &str) -> Result<Request<'a>, (&'a str, RpcError)> {
    let text = std::str::from_utf8(body).map_err(|error| {
        (
            "null",
            RpcError::parse(format!("the body is not UTF-8: {error}")),
        )
    })?;
    let raw: Raw<'a> = serde_json::from_str(text).map_err(|error| ("null", unreadable(&error)))?;
    // Serde would accept an array, and assign its elements to the fields in order.
    if !text.trim_start().starts_with('{') {
        return Err(("null", RpcError::invalid_request(NOT_ONE_CALL)));
    }
    let id = raw.id.map_or("null", RawValue::get);
    let invalid = |why| (id, RpcError::invalid_request(why));
    if !id.starts_with(['"', '-', 'n']) && !id.starts_with(|first: char| first.is_ascii_digit()) {
        return Err((
            "null",
            RpcError::invalid_request("id must be a string, a number or null"),
        ));
    }
    if raw.jsonrpc.map(RawValue::get) != Some("\"2.0\"") {
        return Err(invalid("jsonrpc must be \"2.0\""));
    }
    match raw.method {
        Some(name) if name == method => {
            let params = params(raw.params).map_err(|error| (id, error))?;
            Ok(Request {
                id,
                method: name,
                params,
            })
        }
        Some(_) => Err(invalid(
            "the method in the body must match the method in the URL",
        )),
        None => Err(invalid("method is missing")),
    }
}

fn unreadable(error: &serde_json::Error) -> RpcError {
    if error.to_string().starts_with("unknown field") {
        RpcError::invalid_request(format!("{NOT_ONE_CALL}: {error}"))
    } else if error.is_data() {
        RpcError::invalid_request(NOT_ONE_CALL)
    } else {
        RpcError::parse(format!("the body is not JSON: {error}"))
    }
}

fn params(raw: Option<&RawValue>) -> Result<&str, RpcError> {
    match raw.map(RawValue::get) {
        None | Some("null") => Ok("{}"),
        Some(object) if object.starts_with('{') => Ok(object),
        Some(_) => Err(RpcError::bad_params(
            "params must be an object of names and values",
        )),
    }
}

/// Builds the body of a successful response.
#[must_use]
pub fn result(id: &str, json: &[u8]) -> Vec<u8> {
    let mut body = Vec::with_capacity(json.len() + id.len() + 40);
    body.extend_from_slice(b"{\"jsonrpc\":\"2.0\",\"id\":");
    body.extend_from_slice(id.as_bytes());
    body.extend_from_slice(b",\"result\":");
    body.extend_from_slice(json);
    body.push(b'}');
    body
}

/// Builds the body of an error response.
#[must_use]
pub fn error(id: &str, error: &RpcError) -> Vec<u8> {
    let json = serde_json::to_string(error).expect("an error always serialises to JSON");
    format!("{{\"jsonrpc\":\"2.0\",\"id\":{id},\"error\":{json}}}").into_bytes()
}

#[cfg(test)]
mod tests;
