//! Block1 and Block2.

use super::*;

fn part(uri: &str, body: &[u8], number: u32) -> Message {
    let (block, payload) = Block { number, ..Block::FIRST }.slice_body(body).unwrap();
    put(uri, payload).with_block(Block1, block)
}

fn fetch(uri: &str, number: u32) -> Message {
    request(GET, uri).with_block(Block2, Block { number, ..Block::FIRST })
}

#[test]
fn uploads_from_two_ports_stay_apart_and_one_may_move() {
    let mut world = World::new();
    for (port, byte, number, code) in [(1, 1, 0, CONTINUE), (2, 2, 0, CONTINUE), (1, 1, 1, CHANGED), (3, 2, 1, CHANGED)]
    {
        world.peer.port = port;
        let response = world.ask(part("mqtt/a", &[byte; 2000], number));
        assert_eq!((response.header.code, response.block_option(Block1).unwrap().number), (code, number));
    }
    assert_eq!(world.published, [1, 2].map(|byte| ("a".into(), vec![byte; 2000])));
}

#[test]
fn uploads_from_two_sockets_may_end_with_the_same_datagram() {
    let mut world = World::new();
    for byte in [1, 2] {
        world.peer.port = byte.into();
        let body = [&[byte; 1024][..], b"}"].concat();
        (0..2).for_each(|number| world.send(&part("mqtt/a", &body, number).encode()));
        assert_eq!(world.published.pop(), Some(("a".into(), body)));
    }
}

#[test]
fn an_upload_with_a_gap_an_excess_or_no_login_publishes_nothing() {
    let (mut world, body) = (World::new(), [0; 3500]);
    world.fx.zone.max_packet_size = Some(3000);
    assert_eq!(world.code(part("mqtt/a?c=d&p=wrong", &body, 0)), UNAUTHORIZED);
    let codes = [0, 3, 0, 1, 2, 3, 0].map(|number| world.code(part("mqtt/a", &body, number)));
    assert_eq!(codes, [CONTINUE, INCOMPLETE, CONTINUE, CONTINUE, TOO_LARGE, INCOMPLETE, CONTINUE]);
    for request in [put("mqtt/a", &body), part("mqtt/a", &body, 0).with_number(Size1, 3500)] {
        let response = world.ask(request);
        assert_eq!((response.header.code, response.option_number(Size1)), (TOO_LARGE, Some(2989)));
    }
    world.assert_nothing_remains();
    assert!(world.published.is_empty());
}

#[test]
fn a_notification_waits_for_the_blocks_of_the_one_before() {
    let mut world = World::new();
    world.ask(observe("mqtt/a", 0));
    (1..=3).for_each(|byte| world.deliver("a", &[byte; 1030]));
    world.deliver("a", b"short");
    let first = world.acknowledged();
    assert_eq!((first.option_number(Size2), world.fx.sent.len()), (Some(1030), 0));
    let last = fetch("mqtt/a", 1).encode();
    world.send(&last);
    assert!(world.next().option_values(ETag).eq(first.option_values(ETag)));
    assert!(world.acknowledged().option_values(ETag).ne(first.option_values(ETag)));
    world.send(&last);
    assert_eq!(world.next().payload(), [1; 6]);
    assert_eq!(world.code(fetch("mqtt/a", 2)), BAD_OPTION);
    assert_eq!(world.ask(fetch("mqtt/a?", 1)).payload(), [2; 6]);

    world.acknowledged();
    world.wait(4_000);
    assert_eq!(world.acknowledged().payload(), b"short");
    world.wait(100_000);
    assert_eq!(world.dropped, [LossReason::Expired]);
    assert_eq!(["mqtt/a", "mqtt/a?"].map(|uri| world.code(fetch(uri, 1))), [INCOMPLETE, BAD_REQUEST]);
}

#[test]
fn a_value_stays_the_same_while_it_is_read() {
    let mut world = World::new();
    world.ask(put("ps/a", &[1; 1030]));
    assert_eq!(world.ask(request(GET, "ps/a")).payload(), [1; 1024]);
    world.ask(put("ps/a", &[2; 1030]));
    assert_eq!(world.ask(fetch("ps/a", 1)).payload(), [1; 6]);
    assert_eq!(world.ask(fetch("ps/a", 0)).payload(), [2; 1024]);
    world.assert_nothing_remains();
}
