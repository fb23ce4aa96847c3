use super::*;
use crate::base::time::system_clock;
use crate::digest::Digest;
use crate::key::{NodeKey, Signer};
use crate::proof::Blob;
use crate::{Peer, Settings};

/// A carrier that was killed repeats a delivery while the first one is still in progress.
#[test]
fn the_reply_to_a_second_delivery_waits_for_the_inbox() {
    let (state, inbox) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let signer = Arc::new(Signer::new(NodeKey::from_secret([1; 32])));
    let mut courier =
        Courier::open(state.path(), signer, Settings::default(), system_clock).unwrap();
    courier.set_inbox(inbox.path().to_owned(), state.path().to_owned(), 0);
    let (courier, key) = (Arc::new(courier), NodeKey::from_secret([2; 32]));
    let peer = Peer { name: "alice".parse().unwrap(), address: None, public_key: key.public() };
    courier.change_peers(|peers| peers.add(peer.clone())).unwrap();
    let delivery = Delivery {
        receipt: [3; 16].into(),
        bundle: Blob { blake3: Digest::of(b"bundle"), bytes: 6 },
        sender: "alice".parse().unwrap(),
        destination: courier.public_key(),
        carrier: key.public(),
        hops: 1,
        expires_ms: 0,
    };
    let admit = || courier.admit(delivery.clone(), &delivery.sign(&key)).unwrap();

    let Admission::Open(mut first) = admit() else { panic!("the bundle is new") };
    first.write(b"bundle").unwrap();
    let checked = courier.check_bundle(&first.arrival, first.staged.finish().unwrap());
    courier.store.receive(vec![checked.unwrap()]).unwrap();

    let Admission::Already(acknowledgement) = admit() else { panic!("the bundle is stored") };
    courier.reply(&delivery, acknowledgement).unwrap();
    assert_eq!(courier.store.unpublished(&delivery.carrier, &delivery.receipt).unwrap(), None);
    let arrived = inbox.path().join(format!("alice/{}", delivery.receipt));
    assert_eq!(std::fs::read(arrived).unwrap(), b"bundle");
}
