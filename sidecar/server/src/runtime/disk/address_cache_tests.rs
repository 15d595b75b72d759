//! The peer address cache on a slow disk.

use outrigger_core::types::MemberId;
use outrigger_storage::testing::SimFs;

use super::*;

/// The test's runtime has one thread, like the one that runs consensus.
#[tokio::test]
async fn the_address_cache_is_usable_while_its_file_is_synced() {
    let (disk, dir) = (SimFs::default(), std::path::Path::new("/data"));
    let data_dir = DataDir::open(Arc::new(disk.clone()), dir, MemberId(1)).unwrap();
    let cache = RememberOnDisk::new(Arc::new(Mutex::new(data_dir)));
    let (first, second) = (IpAddr::from([127, 0, 0, 2]), IpAddr::from([127, 0, 0, 3]));

    disk.with_faults(|faults| faults.hung_syncs = true);
    let hung = disk.clone();
    let sync_started = tokio::task::spawn_blocking(move || hung.wait_until_blocked(1));
    cache.note("orders-1", &[first]);
    sync_started.await.unwrap();
    cache.note("orders-2", &[second]);
    assert_eq!((cache.recall("orders-1"), cache.recall("orders-2")), (vec![first], vec![second]));
    disk.with_faults(|faults| faults.hung_syncs = false);

    // The file holds addresses as text.
    let is_on_disk = |address: IpAddr| {
        let file = disk.content(&dir.join("resolved")).unwrap_or_default();
        String::from_utf8_lossy(&file).contains(&address.to_string())
    };
    let deadline = Instant::now() + Duration::from_secs(30);
    while !(is_on_disk(first) && is_on_disk(second)) {
        assert!(Instant::now() < deadline, "the addresses were not written");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
