//! Checks that every driver keeps buffers apart, and that each uses the memory that it is named for.

use std::io::ErrorKind;

use proptest::prelude::*;

use super::*;

const MIB: usize = 1 << 20;

fn unused_name() -> u128 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(0).into()
}

fn shared() -> (SharedMemory, SharedPool) {
    let name = unused_name();
    let rendezvous = Rendezvous::open(name).unwrap();
    let memory = SharedMemory::offer(MIB as u64, name, 7).unwrap();
    (memory, rendezvous.accept(7).unwrap())
}

/// Returns the driver, or checks that the system was the reason for its failure.
fn if_supported<T>(driver: std::io::Result<T>) -> Option<T> {
    let expected = [ErrorKind::Unsupported, ErrorKind::PermissionDenied];
    let check = |error: &std::io::Error| assert!(expected.contains(&error.kind()), "{error}");
    driver.inspect_err(check).ok()
}

fn drivers() -> Vec<Box<dyn Allocator>> {
    let mut all: Vec<Box<dyn Allocator>> = vec![
        Box::new(System::new()),
        Box::new(Pool::new(MIB).unwrap()),
        Box::new(shared().1),
    ];
    all.extend(if_supported(Pool::on_huge_pages(MIB)).map(|it| Box::new(it) as _));
    all.extend(if_supported(NumaPools::new(MIB)).map(|it| Box::new(it) as _));
    all
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

    #[test]
    fn buffers_hold_exactly_what_was_put_into_them(
        steps in prop::collection::vec((0..8_usize, 0..400_000_usize), 1..40),
    ) {
        for driver in drivers() {
            let mut live = vec![(Bytes::new(), Vec::new()); 8];
            for (mark, (place, length)) in (1_u8..).zip(&steps) {
                let (mut buffer, content) = (driver.allocate(length + 5), vec![mark; *length]);
                let (first, second) = content.split_at(length / 2);
                buffer.extend_from_slice(first);
                buffer.unfilled()[..second.len()].copy_from_slice(second);
                buffer.advance(second.len());
                live[*place] = (buffer.freeze(), content);
                prop_assert!(live.iter().all(|(held, content)| held == content));
            }
            drop(live);
            let stats = driver.stats();
            prop_assert_eq!(stats.pooled + stats.from_heap, steps.len() as u64);
            prop_assert_eq!(stats.used_bytes, 0);
        }
    }
}

#[test]
fn a_pool_reuses_its_memory_and_overflows_to_the_heap() {
    let pool = Pool::new(MIB).unwrap();
    (0..100).for_each(|_| drop(pool.allocate(MIB / 4)));
    assert_eq!(pool.stats().resident_bytes, MIB as u64 / 4);
    let [a, b, c, d, beyond] = [(); 5].map(|()| pool.allocate(MIB / 4));
    assert_eq!((beyond.offset(), pool.stats().from_heap), (None, 1));
    drop((a, c, d, b));
    assert_eq!(pool.allocate(MIB).offset(), Some(0));
}

/// Returns what a file in `/proc/self` says from the driver's mapping onwards.
fn described_in(file: &str, driver: &dyn Allocator) -> String {
    let start = format!("\n{:x}", driver.allocate(1).unfilled().as_ptr().addr());
    let all = std::fs::read_to_string(format!("/proc/self/{file}")).unwrap();
    all.split_once(&start).unwrap().1.to_owned()
}

#[test]
fn the_kernel_confirms_huge_pages_and_numa_policies() {
    if let Some(pool) = if_supported(Pool::on_huge_pages(4 * MIB)) {
        let mapping = described_in("smaps", &pool);
        let flags = mapping.lines().find(|line| line.starts_with("VmFlags"));
        assert!(flags.unwrap().contains(" hg"), "{flags:?}");
    }
    if let Some(pools) = if_supported(NumaPools::new(MIB)) {
        assert!(described_in("numa_maps", &pools).starts_with(" prefer:"));
    }
    assert_eq!(numa::parse_list("\t0-2,64\n"), Some(vec![0, 1, 2, 64]));
    assert_eq!(numa::parse_list(""), None);
}

#[test]
fn both_sides_see_the_same_shared_bytes_and_nothing_beyond_them() {
    let (memory, pool) = shared();
    let (mut sent, mut received) = (pool.allocate(5), pool.allocate(5));
    sent.extend_from_slice(b"hello");
    assert_eq!(
        memory.read(sent.offset().unwrap() as u64, 5).unwrap(),
        "hello"
    );
    memory
        .write(received.offset().unwrap() as u64, b"world")
        .unwrap();
    received.advance(5);
    assert_eq!(received.freeze(), "world");
    for offset in [MIB as u64 - 1, u64::MAX] {
        memory.read(offset, 2).unwrap_err();
        memory.write(offset, b"no").unwrap_err();
    }
    pool.close();
    assert_eq!(pool.allocate(5).offset(), None);
}

#[test]
fn memory_is_accepted_only_with_the_secret() {
    let name = unused_name();
    let nobody = SharedMemory::offer(MIB as u64, name, 1).err().unwrap();
    assert_eq!(nobody.kind(), ErrorKind::ConnectionRefused);
    let rendezvous = Rendezvous::open(name).unwrap();
    let [other, own] = [1, 2].map(|secret| SharedMemory::offer(MIB as u64, name, secret).unwrap());
    rendezvous
        .accept(2)
        .unwrap()
        .allocate(1)
        .extend_from_slice(b"x");
    assert_eq!([other, own].map(|it| it.read(0, 1).unwrap()), ["\0", "x"]);
}

#[test]
fn a_buffer_takes_as_much_of_a_file_as_fits() {
    let file = rustix::fs::memfd_create("test", rustix::fs::MemfdFlags::CLOEXEC).unwrap();
    rustix::io::write(&file, b"0123456789").unwrap();
    let file = std::fs::File::from(file);
    for driver in drivers() {
        let mut buffer = driver.allocate(7);
        buffer.extend_from_slice(b"ab");
        assert_eq!(buffer.extend_from_file(&file, 8).unwrap(), 2);
        buffer.unfilled().fill(b'x');
        assert_eq!(buffer.extend_from_file(&file, 10).unwrap(), 0);
        assert_eq!(buffer.extend_from_file(&file, 1).unwrap(), 3);
        assert_eq!(buffer.freeze(), "ab89123");
    }
}
