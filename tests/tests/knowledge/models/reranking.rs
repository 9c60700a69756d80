//! Tests reranking with a tiny cross-encoder, whose scores Hugging Face Transformers has recorded.

use nexus_tests::Home;
use serde_json::{Value, json};

use crate::knowledge::{answer, each, write};
use crate::mcp::Program;
use crate::sharing::ok;

const MODEL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/reference/tiny-bert");

#[test]
fn hits_of_all_zones_are_ordered_by_the_cross_encoder() {
    let expected = std::fs::read(format!("{MODEL}/expected.json")).unwrap();
    let expected: Value = serde_json::from_slice(&expected).unwrap();
    let expected = expected["relevance_to_cat"].as_object().unwrap();
    let home = Home::new();
    let node = home.start_with(&[("NEXUS_SEARCH_RERANKER", "./late")]);
    let (cli, http) = (node.cli(), node.http());
    ok(&cli, "zones create other --at /other");
    for (path, text) in ["/a", "/b", "/other/c", "/other/d"]
        .iter()
        .zip(expected.keys())
    {
        write(&cli, path, text);
    }

    let plain = answer(&cli, "search cat --wait");
    assert_eq!(plain["missing"], json!([]));
    let said = answer(&cli, "search cat --rerank");
    assert_eq!(said["hits"], plain["hits"]);
    assert!(
        said["missing"].to_string().contains("not reranked"),
        "{said}"
    );
    let request = json!({"query": "cat", "rerank": true});
    let said = http.rpc("semantic_search", &request);
    assert!(said["error"].to_string().contains("not reranked"), "{said}");
    let mut agent = Program::start(&cli, &[]);
    let said = agent.tool("search", &request);
    assert!(said.contains("not reranked"), "{said}");

    std::os::unix::fs::symlink(MODEL, home.folder().join("late")).unwrap();
    let by_grpc = answer(&cli, "search cat --rerank");
    let by_rest = http.post("/api/v2/search", &request).ok().json();
    let by_rpc = http.rpc("semantic_search", &request);
    for (hits, text) in [
        (&by_grpc["hits"], "text"),
        (&by_rest["hits"], "text"),
        (&by_rpc["result"], "chunk_text"),
    ] {
        let hits = hits.as_array().unwrap();
        let score = |hit: &Value| hit["score"].as_f64().unwrap();
        assert_eq!(hits.len(), expected.len());
        assert!(hits.is_sorted_by(|a, b| score(a) > score(b)), "{hits:?}");
        for hit in hits {
            let recorded = expected[hit[text].as_str().unwrap()].as_f64().unwrap();
            assert!((score(hit) - recorded).abs() < 1e-4, "{hit}");
        }
    }
    let by_mcp = agent.tool("search", &request);
    let paths = by_mcp.lines().filter_map(|line| line.strip_suffix(":1-1"));
    let reranked = each(&by_grpc["hits"], "path");
    assert_eq!(paths.collect::<Vec<_>>(), reranked, "{by_mcp}");
    assert_ne!(each(&plain["hits"], "path"), reranked);
    let best = answer(&cli, "search cat --rerank --limit 1");
    assert_eq!(best["hits"], json!([by_grpc["hits"][0]]));
}
