use super::*;

#[test]
fn level_names_are_values_of_the_setting() {
    for level in Level::ALL {
        assert_eq!(level.as_str().parse::<Level>(), Ok(level));
    }
    assert!("verbose".parse::<Level>().unwrap_err().contains("acceptable values are: all, debug"));
    assert!(Level::Error > Level::Warning);
}

#[test]
fn lines_reach_the_files_of_their_level_and_the_level_changes_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let settings = Log {
        to: LogTo::File,
        level: Level::Warning,
        dir: dir.path().to_owned(),
        file: "emqx.log".into(),
        json: false,
        chars_limit: None,
        audit: None,
        rotation: None,
        level_files: vec![(Level::Error, "error.log".into())],
        queue_max: 1000,
    };
    let guard = start(&settings).unwrap();
    assert!(start(&settings).is_err());
    let span = tracing::error_span!("link", peer = "emqx@h");
    let _inside = span.enter();
    tracing::info!("below the level");
    tracing::warn!(tries = 3, "it works");
    tracing::error!("lost");
    set_level(Level::Info);
    tracing::info!("above the level");
    assert_eq!(level(), Level::Info);
    // A lower primary level has no effect while the level of the handlers is higher.
    set_threshold(LogLevelScope::Primary, Level::Debug);
    tracing::debug!("below the level");
    assert_eq!((threshold(LogLevelScope::Primary), threshold(LogLevelScope::Handlers)), (Level::Debug, Level::Info));
    for n in 0..1000 {
        tracing::warn!(n, "again and again");
    }
    drop(guard);
    let all = std::fs::read_to_string(dir.path().join("emqx.log")).unwrap();
    let errors = std::fs::read_to_string(dir.path().join("error.log")).unwrap();
    let is_repeated = |line: &&str| line.contains("again and again") || line.contains("lines were dropped");
    let (repeated, lines): (Vec<&str>, Vec<&str>) = all.lines().partition(is_repeated);
    // The lines may belong to two different seconds.
    assert!((51..=102).contains(&repeated.len()), "{}", repeated.len());
    assert!(repeated.iter().any(|line| line.contains("lines were dropped: they said the same")), "{all}");
    assert_eq!(lines.len(), 3, "{all}");
    assert!(lines[0].ends_with("[warning] it works, tries=3 peer=emqx@h"), "{all}");
    assert!(lines[2].ends_with("above the level, peer=emqx@h"), "{all}");
    assert_eq!(errors.lines().count(), 1);
}

#[test]
fn a_rare_line_reaches_its_file_while_others_are_written_without_a_pause() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("error.log");
    let by_level = vec![(Level::Error, LogFile::open(&path, None).unwrap())];
    let sinks = LogDestinations { console: false, file: None, by_level };
    let (lines, waiting) = sync_channel(8);
    let writer = std::thread::spawn(move || write_lines(&waiting, sinks));
    lines.send(WriterCommand::Line(Level::Error, "lost\n".into())).unwrap();
    let end = Instant::now() + Duration::from_secs(10);
    while std::fs::read_to_string(&path).unwrap() != "lost\n" {
        assert!(Instant::now() < end, "nobody can read it yet");
        lines.send(WriterCommand::Line(Level::Info, "busy\n".into())).unwrap();
    }
    lines.send(WriterCommand::End).unwrap();
    writer.join().unwrap();
}
