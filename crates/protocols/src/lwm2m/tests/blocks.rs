//! Block-wise transfer in both directions.

use super::*;

const TEXT: &str = "This text has two blocks.";

#[test]
fn registrations_updates_and_sends_come_in_blocks() {
    let mut world = World::new(Lwm2m::default());
    for (uri, format, body, code, pointer) in [
        ("rd?ep=d&lwm2m=1.1", 40, "</1/0>,</2/0>,</3/0/9>", CREATED, "/data/objectList/2"),
        ("rd/d", 40, "</3303/0>,</3/0/9>", CHANGED, "/data/objectList/1"),
        ("dp", 110, r#"[{"n":"/3/0/9","v":95}]"#, CHANGED, "/data/content/0/path"),
    ] {
        let [stray, first, last] = [1, 0, 1].map(|number| {
            part(world.request(POST, uri).with_number(CoapOption::ContentFormat, format), Block1, number, body)
        });
        assert_eq!(world.ask(&stray).code, INCOMPLETE);
        for (block, code) in [(&first, CONTINUE), (&first, CONTINUE), (&last, code), (&first, CONTINUE), (&last, code)]
        {
            let [reply] = world.send(block);
            assert_eq!((reply.header.code, reply.block_option(Block1)), (code, block.block_option(Block1)));
        }
        assert_eq!(world.reported(pointer), ["/3/0/9"]);
    }
}

#[test]
fn an_unfinished_registration_ends() {
    let mut world = World::new(Lwm2m::default());
    let first = part(world.request(POST, "rd?ep=d&lwm2m=1"), Block1, 0, TEXT);
    assert_eq!(world.ask(&first.clone().with_number(CoapOption::Size1, 1 << 20)).code, TOO_LARGE);
    assert_eq!((world.ask(&first).code, world.post("rd/d", "")), (CONTINUE, NOT_FOUND));
    world.wait(247_000);
    assert_eq!((world.ends, world.uplinks), (vec![EndReason::ProtocolError, EndReason::TimedOut], vec![]));
}

#[test]
fn a_long_write_takes_the_block_size_of_the_device_and_is_not_overtaken() {
    let (mut world, text, mut assembly) = (World::with_device(""), TEXT.repeat(60), BlockAssembly::default());
    world.write(&text);
    let [mut request] = world.command("execute", "/5/0/2");
    assert_eq!((request.payload().len(), request.option_number(CoapOption::Size1)), (1024, Some(1500)));
    [request] =
        world.send(&request.header.response(TOO_LARGE).with_block(Block1, Block { exponent: 5, ..Block::FIRST }));
    for (bytes, code) in [(512, CONTINUE), (256, CHANGED), (256, CONTINUE), (256, CONTINUE), (220, CHANGED)] {
        let block = request.block_option(Block1).unwrap();
        let whole = assembly.add(block, request.payload(), 1500).unwrap();
        assert_eq!((request.payload().len(), whole), (bytes, (bytes == 220).then(|| text.clone().into())));
        [request] = world.send(&request.header.response(code).with_block(Block1, Block { exponent: 4, ..block }));
    }
    assert_eq!(paths(&[request]), ["5/0/2"]);
    assert_eq!(world.reported("/data/code"), ["2.04"]);
}

#[test]
fn a_device_without_blocks_gets_one_datagram_or_the_write_fails() {
    let (mut world, text) = (World::with_device(""), TEXT.repeat(60));
    (0..2).for_each(|_| world.write(&text));
    let [first] = world.expect();
    let [whole] = world.send(&first.header.response(BAD_OPTION));
    assert_eq!((whole.block_option(Block1), whole.payload()), (None, text.as_bytes()));
    let [second] = world.send(&whole.header.response(CHANGED));
    let [] = world.send(&second.header.response(CHANGED));
    assert_eq!(world.reported("/data/code"), ["2.04", "4.08"]);
}

#[test]
fn a_long_answer_starts_anew_when_its_value_changes() {
    let mut world = World::with_device("");
    let mut requests = world.command::<1>("read", "/3/0/0").to_vec();
    for (number, tag, text) in
        [(0, b"a", "An earlier, longer value"), (1, b"b", TEXT), (0, b"b", TEXT), (1, b"b", TEXT)]
    {
        assert_eq!(requests[0].block_option(Block2).map_or(0, |block| block.number), number);
        world.deliver(&part(content(&requests[0], "").with_option(CoapOption::ETag, tag), Block2, number, text));
        requests = world.received();
    }
    assert_eq!(world.reported("/data/content/0/value"), [TEXT]);
}

#[test]
fn an_endless_or_broken_answer_is_not_published_in_part() {
    for (step, code) in [(1, "4.13"), (2, "4.08"), (0, "4.08")] {
        let mut world = World::with_device("");
        world.fx.zone.max_packet_size = Some(300);
        let (mut requests, mut number) = (world.command::<1>("read", "/3/0/0").to_vec(), 0);
        while let Some(request) = requests.pop() {
            world.deliver(&part(content(&request, ""), Block2, number, &TEXT.repeat(20)));
            (requests, number) = (world.received(), number + step);
        }
        assert_eq!(world.uplinks[0].1["data"].get("content"), None);
        assert_eq!(world.reported("/data/code"), [code]);
    }
}

#[test]
fn the_blocks_of_two_notifications_are_not_mixed() {
    let mut world = World::with_device("");
    let token = world.observe("/3/0/0");
    let requests = [(1, "An earlier, longer value"), (2, TEXT)].map(|(number, text)| {
        let first = part(world.notification(Confirmable, token, number), Block2, 0, text);
        let [ack, request] = world.send(&first);
        assert!(
            ack.header.kind == Acknowledgement
                && request.header.token != token
                && request.option_number(Observe).is_none()
        );
        request
    });
    for request in requests {
        let [] = world.send(&part(content(&request, ""), Block2, 1, TEXT));
    }
    assert_eq!(world.uplinks[0].1["seqNum"], 2);
    assert_eq!(world.reported("/data/content/0/value"), [TEXT]);
}

#[test]
fn a_refusal_of_blocks_is_reported_if_the_write_exceeds_a_dtls_record() {
    let mut world = World::new(Lwm2m::default());
    world.peer.association = 1.try_into().ok();
    world.post("rd?ep=d&lwm2m=1", "");
    world.write(&"x".repeat(20_000));
    let [first] = world.expect();
    let [] = world.send(&first.header.response(BAD_OPTION));
    assert_eq!(world.reported("/data/code")[1..], ["4.02"]);
}

#[test]
fn a_short_write_goes_whole_once_if_the_device_finds_its_first_block_malformed() {
    let (mut world, text) = (World::with_device(""), TEXT.repeat(42));
    world.write(&text);
    let [first] = world.expect();
    let [whole] = world.send(&first.header.response(BAD_REQUEST));
    assert_eq!((whole.block_option(Block1), whole.payload()), (None, text.as_bytes()));
    let [] = world.send(&whole.header.response(BAD_REQUEST));
    assert_eq!(world.reported("/data/code"), ["4.00"]);
}

#[test]
fn no_request_comes_between_the_blocks_of_an_answer_or_a_notification() {
    let mut world = World::with_device("");
    let token = world.observe("/3/0/0");
    let ([read], []) = (world.command("read", "/3/0/1"), world.command("execute", "/3/0/4"));
    let [rest] = world.send(&part(content(&read, ""), Block2, 0, TEXT));
    let [execute] = world.send(&part(content(&rest, ""), Block2, 1, TEXT));

    // The device has begun a notification before the command has arrived, and refuses that.
    let first = part(world.notification(Confirmable, token, 1), Block2, 0, TEXT);
    assert_eq!(world.ask(&first).kind, Acknowledgement);
    let [of_notification] = world.send(&execute.header.response(UNAVAILABLE));
    let [again] = world.send(&part(content(&of_notification, ""), Block2, 1, TEXT));
    let [] = world.send(&again.header.response(UNAVAILABLE));
    assert_eq!(paths(&[rest, execute, of_notification, again]), ["3/0/1", "3/0/4", "3/0/0", "3/0/4"]);
    assert_eq!(world.reported("/data/code"), ["2.05", "2.05", "5.03"]);
}

#[test]
fn an_answer_starts_anew_with_accept_when_its_format_changes() {
    const SENML: &str = r#"[{"n":"/3/0/9","v":95}]"#;
    let block = |request: &Message, number, format: u32| {
        part(content(request, "").with_number(CoapOption::ContentFormat, format), Block2, number, SENML)
    };
    for (is_beyond_end, last_format, code) in [(false, 110, "2.05"), (true, 110, "2.05"), (false, 11_542, "4.08")] {
        let mut world = World::with_device("");
        let [observe] = world.command("observe", "/3/0");
        let [second] = world.send(&block(&observe, 0, 110).with_number(Observe, 0));
        assert_eq!(second.option_number(CoapOption::Accept), None);
        world.deliver(&if is_beyond_end { second.header.response(BAD_OPTION) } else { block(&second, 1, 11_542) });
        while let Some(request) = world.received().pop() {
            assert_eq!((request.option_number(CoapOption::Accept), request.option_number(Observe)), (Some(110), None));
            let number = request.block_option(Block2).unwrap().number;
            world.deliver(&block(&request, number, if number == 0 { 110 } else { last_format }));
        }
        assert_eq!(world.uplinks[0].1["msgType"], "observe");
        assert_eq!(world.reported("/data/code"), [code]);
    }
}
