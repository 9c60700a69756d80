use super::*;

fn segment(after: u64, until: u64, weight: usize) -> Segment {
    let mut segment = Segment::new(Revision(after), Revision(until), Vec::new());
    segment.weight = weight;
    segment
}

/// Fills a ring with three segments, then adds a fourth that evicts the first two.
#[test]
fn a_ring_answers_for_every_position_between_its_ends() {
    let mut ring = Ring::default();
    ring.restart(Revision(10));
    assert!(matches!(ring.find(Revision(9)), Found::Behind));
    assert!(matches!(ring.find(Revision(10)), Found::AtEnd));
    let third = WEIGHT_MAX / 3;
    for (after, until) in [(10, 15), (15, 16), (16, 30)] {
        ring.push(segment(after, until, third));
    }
    let shown = |ring: &Ring, after| format!("{:?}", ring.find(Revision(after)));
    for (after, found) in [
        (9, "Behind"),
        (10, "Segment((10, 15])"),
        (14, "Segment((10, 15])"),
        (15, "Segment((15, 16])"),
        (16, "Segment((16, 30])"),
        (29, "Segment((16, 30])"),
        (30, "AtEnd"),
        (99, "AtEnd"),
    ] {
        assert_eq!(shown(&ring, after), found, "{after}");
    }
    ring.push(segment(30, 31, 2 * third));
    assert_eq!(shown(&ring, 15), "Behind");
    assert_eq!(shown(&ring, 16), "Segment((16, 30])");
}

/// A segment that exceeds the ring's capacity is kept until the next segment arrives.
#[test]
fn the_newest_segment_stays_however_large() {
    let mut ring = Ring::default();
    ring.push(segment(0, 5, WEIGHT_MAX * 2));
    assert!(matches!(ring.find(Revision(0)), Found::Segment(_)));
    ring.push(segment(5, 6, 1));
    assert!(matches!(ring.find(Revision(0)), Found::Behind));
    assert!(matches!(ring.find(Revision(5)), Found::Segment(_)));
}

#[tokio::test(start_paused = true)]
async fn a_ring_that_is_not_full_drops_old_segments() {
    let mut ring = Ring::default();
    for after in 0..3 {
        ring.push(segment(after, after + 1, 1));
        tokio::time::advance(AGE_MAX).await;
    }
    assert!(matches!(ring.find(Revision(0)), Found::Behind));
    assert!(matches!(ring.find(Revision(1)), Found::Segment(_)));
}
