//! Checks the layering of crates: which crate may depend on which.

use super::Finding;
use crate::workspace::{Dependency, Kind, Package};

const KERNEL: &str = "nexus-kernel";
const SERVICE_API: &str = "nexus-service-api";
const API: &str = "nexus-api";
const STORE_API: &str = "nexus-store-api";
const ARCHIVE: &str = "nexus-archive";
const MACROS: &str = "nexus-macros";
const BUFFERS: &str = "nexus-buffers";
const RESOURCES: &str = "nexus-resources";
const OUTBOUND: &str = "nexus-outbound";
const COMPRESSION: &str = "nexus-compression";
const ENCRYPTION: &str = "nexus-encryption";
const CONSOLE: &str = "nexus-console";
const TEXT: &str = "nexus-text";
const DOCUMENTS: &str = "nexus-documents";
const RANKING: &str = "nexus-ranking";
const APP: &str = "nexus-app";
const DISPATCH: &str = "nexus-dispatch";
const FEDERATION: &str = "nexus-federation";
const PLACEMENT: &str = "nexus-placement";
const TYPES: &str = "nexus-types";
const FUSE_ENGINE: &str = "nexus-fuse-engine";
const MCP_ENGINE: &str = "nexus-mcp-engine";
const FS: &str = "nexus-fs";
const KNOWLEDGE: &str = "nexus-knowledge";
const SERVICES: &str = "nexus-services";
const TESTKIT: &str = "nexus-testkit";
const TEST_S3: &str = "nexus-test-s3";
const TEST_MODEL: &str = "nexus-test-model";
const DRIVER: &str = "nexus-driver-";
pub(super) const REFERENCE_DRIVER: &str = "nexus-driver-memory";

/// `nexus-driver-http` parses the setting `outbound.hosts`.
const BELOW_CONFIG: &[&str] = &[
    KERNEL,
    ENCRYPTION,
    API,
    SERVICE_API,
    STORE_API,
    TEXT,
    FS,
    SERVICES,
    "nexus-platform",
    "nexus-host",
    "nexus-driver-http",
];
const BELOW_HOST: &[&str] = &[
    APP,
    KERNEL,
    API,
    SERVICE_API,
    STORE_API,
    ARCHIVE,
    TEXT,
    FS,
    KNOWLEDGE,
    SERVICES,
    "nexus-automation",
    "nexus-backup",
    PLACEMENT,
    "nexus-platform",
    "nexus-repair",
    "nexus-sync",
    "nexus-server",
];
const BELOW_REPAIR: &[&str] = &[
    KERNEL,
    COMPRESSION,
    FS,
    "nexus-backup",
    "nexus-relations",
    "nexus-tree",
];
const BELOW_SERVICES: &[&str] = &[
    KERNEL,
    API,
    SERVICE_API,
    STORE_API,
    ENCRYPTION,
    "nexus-relations",
];
const BELOW_AUTOMATION: &[&str] = &[
    KERNEL,
    API,
    SERVICE_API,
    STORE_API,
    TEXT,
    FS,
    KNOWLEDGE,
    SERVICES,
    DISPATCH,
];
const BELOW_APP: &[&str] = &[
    KERNEL,
    API,
    SERVICE_API,
    ARCHIVE,
    FS,
    KNOWLEDGE,
    SERVICES,
    DISPATCH,
    FEDERATION,
    PLACEMENT,
    "nexus-client",
    "nexus-automation",
    "nexus-scim",
    "nexus-proto",
];
const BELOW_DISPATCH: &[&str] = &[
    KERNEL,
    API,
    SERVICE_API,
    ARCHIVE,
    TYPES,
    "nexus-proto",
    "nexus-client",
];
const BELOW_FEDERATION: &[&str] = &[
    KERNEL,
    RANKING,
    API,
    SERVICE_API,
    TYPES,
    FS,
    SERVICES,
    DISPATCH,
    "nexus-proto",
    "nexus-client",
];
const BELOW_SYNC: &[&str] = &[
    KERNEL,
    API,
    SERVICE_API,
    TEXT,
    "nexus-tree",
    FS,
    SERVICES,
    FEDERATION,
];
const BELOW_SERVER: &[&str] = &[
    APP,
    PLACEMENT,
    STORE_API,
    DISPATCH,
    KERNEL,
    API,
    SERVICE_API,
    ARCHIVE,
    TYPES,
    CONSOLE,
    "nexus-jsonrpc",
    MCP_ENGINE,
    "nexus-proto",
];
const BELOW_CLI: &[&str] = &[
    KERNEL,
    ENCRYPTION,
    API,
    SERVICE_API,
    ARCHIVE,
    "nexus-backup",
    "nexus-proto",
    "nexus-client",
    TYPES,
    DISPATCH,
    FUSE_ENGINE,
    "nexus-remote",
    "nexus-run",
    OUTBOUND,
    CONSOLE,
    TEXT,
];

/// Returns the workspace crates that `package` may depend on. `None` means all of them.
fn may_use(package: &str) -> Result<Option<&'static [&'static str]>, Unplaced> {
    Ok(Some(match package {
        "nexus-node" | "nexus-backends" | "nexus-tests" | "nexus-bench" | "xtask" => {
            return Ok(None);
        }
        TEST_S3 | TEST_MODEL | "nexus-features" | "nexus-example-node" => return Ok(None),
        KERNEL | MACROS | BUFFERS | COMPRESSION | CONSOLE | TEXT | RANKING => &[],
        "nexus-peers" => &[],
        "nexus-nemesis" | "nexus-tenants" => &["nexus-peers"],
        DOCUMENTS => &[KERNEL, TEXT],
        "nexus-run" => &[KERNEL, TEXT, FUSE_ENGINE],
        API | ARCHIVE | STORE_API | "nexus-relations" => &[KERNEL],
        SERVICE_API | TYPES => &[KERNEL, API],
        "nexus-proto" => &[KERNEL, API],
        ENCRYPTION => &[KERNEL, SERVICE_API],
        "nexus-backup" => &[KERNEL, API, ARCHIVE, COMPRESSION, ENCRYPTION],
        "nexus-tree" => &[KERNEL, API, SERVICE_API, TYPES, COMPRESSION],
        FS => &[
            KERNEL,
            API,
            SERVICE_API,
            STORE_API,
            ARCHIVE,
            TEXT,
            "nexus-tree",
        ],
        SERVICES => BELOW_SERVICES,
        OUTBOUND | RESOURCES | "nexus-index" => &[KERNEL],
        KNOWLEDGE => &[
            KERNEL,
            API,
            SERVICE_API,
            STORE_API,
            TEXT,
            DOCUMENTS,
            RANKING,
            "nexus-index",
            FS,
        ],
        "nexus-automation" => BELOW_AUTOMATION,
        TESTKIT => &[KERNEL, SERVICE_API, STORE_API, FS],
        FUSE_ENGINE => &[KERNEL, TYPES],
        "nexus-fuse" => &[KERNEL, SERVICE_API, FS, FUSE_ENGINE],
        MCP_ENGINE => &[KERNEL, API, SERVICE_API, TYPES, TEXT, FS, DISPATCH],
        "nexus-mcp" => &[FS, DISPATCH, APP, MCP_ENGINE],
        DISPATCH => BELOW_DISPATCH,
        FEDERATION => BELOW_FEDERATION,
        "nexus-jsonrpc" | "nexus-s3" => &[KERNEL, API, SERVICE_API, TYPES, DISPATCH],
        PLACEMENT | "nexus-scim" => &[KERNEL, API, SERVICE_API, SERVICES],
        "nexus-sync" => BELOW_SYNC,
        APP => BELOW_APP,
        "nexus-server" => BELOW_SERVER,
        "nexus-platform" => &[KERNEL, STORE_API],
        "nexus-config" => BELOW_CONFIG,
        "nexus-host" => BELOW_HOST,
        "nexus-repair" => BELOW_REPAIR,
        "nexus-client" => &[KERNEL, API, ARCHIVE, TYPES, "nexus-proto"],
        "nexus-remote" => &[KERNEL, SERVICE_API, TYPES, FUSE_ENGINE, "nexus-client"],
        "nexus-cli" => BELOW_CLI,
        name if name.starts_with(DRIVER) => &[KERNEL, SERVICE_API, STORE_API, OUTBOUND],
        _ => return Err(Unplaced),
    }))
}

/// The error for a crate that is missing from the layer table.
struct Unplaced;

/// Crates whose own tests run on a real driver.
const TESTED_ON_DRIVERS: [&str; 13] = [
    ENCRYPTION,
    "nexus-sync",
    APP,
    PLACEMENT,
    "nexus-driver-gcs",
    "nexus-federation",
    "nexus-automation",
    "nexus-knowledge",
    "nexus-fs",
    "nexus-services",
    "nexus-server",
    "nexus-fuse",
    TESTKIT,
];

/// The only external libraries that the kernel may depend on.
const KERNEL_LIBRARIES: [&str; 4] = ["async-trait", "bytes", "futures-core", "thiserror"];

/// Returns one finding for each dependency of this package that violates the layering.
pub(super) fn findings(package: &Package) -> Vec<Finding> {
    let Ok(allowed) = may_use(&package.name) else {
        let message = "this crate is not in the layer table; list the crates that it may use in \
             xtask/src/tidy/layers.rs";
        return vec![Finding::in_file(&package.manifest_path, message)];
    };
    let wrong = |dependency: &&Dependency| !is_allowed(&package.name, allowed, dependency);
    let finding = |dependency: &Dependency| {
        let message = format!(
            "{} may not depend on {}: {}",
            package.name,
            dependency.name,
            reason(&package.name, &dependency.name)
        );
        Finding::in_file(&package.manifest_path, message)
    };
    package
        .dependencies
        .iter()
        .filter(wrong)
        .map(finding)
        .collect()
}

fn is_allowed(package: &str, allowed: Option<&[&str]>, dependency: &Dependency) -> bool {
    let name = dependency.name.as_str();
    if !name.starts_with("nexus-") {
        return package != KERNEL
            || dependency.kind == Kind::Dev
            || KERNEL_LIBRARIES.contains(&name);
    }
    let for_tests = dependency.kind == Kind::Dev && may_test_with(package, name);
    // These crates only change how code is compiled and where bytes lie, so they belong to no layer.
    let has_no_layer = [MACROS, BUFFERS, RESOURCES].contains(&name) && package != KERNEL;
    for_tests || has_no_layer || allowed.is_none_or(|allowed| allowed.contains(&name))
}

fn may_test_with(package: &str, name: &str) -> bool {
    // A driver's tests compare it with the reference driver.
    let is_compared = package.starts_with(DRIVER) && name == REFERENCE_DRIVER;
    let stands_on_it = name.starts_with(DRIVER) && TESTED_ON_DRIVERS.contains(&package);
    // The server's tests open the zone that it serves.
    let opens_zone = package == "nexus-server" && [FS, SERVICES].contains(&name);
    // These crates repeat their suites below the mounts of a real node.
    let starts_node = ["nexus-server", "nexus-fuse"].contains(&package) && name == "nexus-tests";
    [TESTKIT, TEST_S3, TEST_MODEL].contains(&name)
        || is_compared
        || stands_on_it
        || opens_zone
        || starts_node
}

fn reason(package: &str, dependency: &str) -> &'static str {
    if package == KERNEL && !dependency.starts_with("nexus-") {
        "the kernel contains only contracts, and every implementer has to compile all of \
         its dependencies"
    } else if dependency.starts_with(DRIVER) {
        "only nexus-node selects drivers, with nexus-backends; other crates use them through the kernel's traits"
    } else if package == "nexus-server" {
        "a protocol reaches a zone only through the dispatcher; declare a request for what it needs"
    } else if package == "nexus-client" {
        "a client uses only the wire formats and must not depend on the node's internals"
    } else {
        "dependencies must follow these arrows: kernel <- {fs, drivers}, service-api <- \
         {fs, services, drivers}, {fs, services} <- app <- server <- node"
    }
}

#[cfg(test)]
mod tests;
