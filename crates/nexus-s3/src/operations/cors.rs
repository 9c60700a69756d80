//! The CORS rules of a bucket, and the headers that follow from them.

use http::{HeaderMap, Method};
use s3s::dto::*;
use s3s::{S3ErrorCode, S3Result, s3_error};

use super::call::{Buckets, Call, header_map};
use super::details::json;

const CORS_KEY: &str = "s3.cors";
const RULES_MAX: usize = 100;
const VARY: &str = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method";

pub(super) async fn get(
    call: &mut Call,
    input: GetBucketCorsInput,
) -> S3Result<GetBucketCorsOutput> {
    match rules(&call.buckets, &input.bucket).await? {
        None => Err(s3_error!(
            NoSuchCORSConfiguration,
            "the bucket has no CORS rules"
        )),
        cors_rules => Ok(GetBucketCorsOutput { cors_rules }),
    }
}

pub(super) async fn put(
    call: &mut Call,
    input: PutBucketCorsInput,
) -> S3Result<PutBucketCorsOutput> {
    let rules = input.cors_configuration.cors_rules;
    if rules.len() > RULES_MAX || !rules.iter().all(is_valid) {
        return Err(s3_error!(
            InvalidRequest,
            "give at most 100 rules, for GET, HEAD, PUT, POST or DELETE, with at most one * in each origin or header"
        ));
    }
    call.buckets
        .set(&input.bucket, CORS_KEY, Some(json(&rules)))
        .await?;
    Ok(PutBucketCorsOutput::default())
}

pub(super) async fn delete(
    call: &mut Call,
    input: DeleteBucketCorsInput,
) -> S3Result<DeleteBucketCorsOutput> {
    call.buckets.set(&input.bucket, CORS_KEY, None).await?;
    Ok(DeleteBucketCorsOutput::default())
}

/// Returns the CORS headers for a response. It refuses a preflight request that no rule allows, in
/// the same way whether or not the bucket exists.
pub(crate) async fn cors_headers(
    buckets: &Buckets,
    bucket: &str,
    method: &Method,
    headers: &HeaderMap,
) -> S3Result<HeaderMap> {
    let header = |name: &str| {
        headers
            .get(name)
            .and_then(|it| it.to_str().ok())
            .unwrap_or_default()
    };
    let (origin, is_preflight) = (header("origin"), method == Method::OPTIONS);
    let (method, names) = match is_preflight {
        true => (
            header("access-control-request-method"),
            header("access-control-request-headers"),
        ),
        false => (method.as_str(), ""),
    };
    if is_preflight && (origin.is_empty() || method.is_empty()) {
        return Err(s3_error!(
            InvalidRequest,
            "a preflight request needs Origin and Access-Control-Request-Method"
        ));
    }
    let rules = match rules(buckets, bucket).await {
        Err(error) if *error.code() == S3ErrorCode::NoSuchBucket => Vec::new(),
        found => found?.unwrap_or_default(),
    };
    let allows = |rule: &&CORSRule| {
        let mut names = names.split(',').map(str::trim).filter(|it| !it.is_empty());
        matches(&rule.allowed_origins, origin)
            && rule.allowed_methods.iter().any(|it| it == method)
            && names.all(|name| matches(rule.allowed_headers.as_deref().unwrap_or_default(), name))
    };
    let Some(rule) = rules.iter().find(allows) else {
        return match is_preflight {
            true => Err(s3_error!(
                AccessDenied,
                "no CORS rule of the bucket allows this request; add one with PutBucketCors"
            )),
            false => Ok(header_map(&[("vary", VARY)])),
        };
    };
    let is_open = rule.allowed_origins.iter().any(|it| it == "*");
    Ok(header_map(&[
        (
            "access-control-allow-origin",
            if is_open { "*" } else { origin },
        ),
        (
            "access-control-allow-methods",
            &rule.allowed_methods.join(", "),
        ),
        ("access-control-allow-headers", names),
        (
            "access-control-expose-headers",
            &rule
                .expose_headers
                .as_deref()
                .unwrap_or_default()
                .join(", "),
        ),
        (
            "access-control-max-age",
            &rule
                .max_age_seconds
                .map(|it| it.to_string())
                .unwrap_or_default(),
        ),
        ("vary", VARY),
    ]))
}

async fn rules(buckets: &Buckets, bucket: &str) -> S3Result<Option<Vec<CORSRule>>> {
    Ok(buckets
        .setting(bucket, CORS_KEY)
        .await?
        .and_then(|it| serde_json::from_slice(&it).ok()))
}

fn is_valid(rule: &CORSRule) -> bool {
    let mut patterns = rule
        .allowed_origins
        .iter()
        .chain(rule.allowed_headers.iter().flatten());
    patterns.all(|it| it.matches('*').count() <= 1)
        && rule
            .allowed_methods
            .iter()
            .all(|it| ["GET", "HEAD", "PUT", "POST", "DELETE"].contains(&it.as_str()))
}

fn matches(patterns: &[String], text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    patterns.iter().any(
        |pattern| match pattern.to_ascii_lowercase().split_once('*') {
            Some((start, end)) => text
                .strip_prefix(start)
                .is_some_and(|rest| rest.ends_with(end)),
            None => pattern.eq_ignore_ascii_case(&text),
        },
    )
}
