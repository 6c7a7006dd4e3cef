//! Tests byte order marks and UTF-8 in `zoo.cfg`, which is read as ISO-8859-1.

use zooid_config::{Config, ConfigSources, WarningSeverity};

#[test]
fn section_2_a_byte_order_mark_is_reported_as_dangerous() {
    let text = b"\xef\xbb\xbftickTime=2000\ndataDir=/d\nclientPort=1\n".to_vec();
    let sources = ConfigSources {
        text: Some(text),
        ..ConfigSources::default()
    };
    let loaded = Config::load(sources).unwrap();
    assert_eq!(loaded.config.settings.tick_time_ms, 3000);
    assert_eq!(loaded.warnings[0].level, WarningSeverity::Danger);
    assert!(loaded.warnings[0].text.contains("byte order mark"));
}

#[test]
fn a_byte_order_mark_does_not_switch_a_required_login_off() {
    let text = "\u{feff}sessionRequireClientSASLAuth=true\ndataDir=/d\nclientPort=1\n";
    let sources = ConfigSources {
        text: Some(text.into()),
        ..ConfigSources::default()
    };
    let error = Config::load(sources).unwrap_err().to_string();
    assert!(error.contains("would not be enforced"), "{error}");
}

#[test]
fn no_encoding_silently_moves_data_or_opens_a_port() {
    for (line, cause) in [
        ("\u{feff}clientPortAddress=127.0.0.1", "byte order mark"),
        ("\u{feff}dataLogDir=/log", "byte order mark"),
        ("\u{feff}backup.location=/backup", "byte order mark"),
        ("\u{feff}server.1=a:1:2", "byte order mark"),
        (
            "backup.location=/sauv\u{e9}",
            r"backup.location=/sauv\u00e9",
        ),
    ] {
        let sources = ConfigSources {
            text: Some(format!("{line}\ndataDir=/d\nclientPort=1\n").into()),
            ..ConfigSources::default()
        };
        let error = Config::load(sources).expect_err(line).to_string();
        assert!(error.contains(cause), "{line}: {error}");
    }
}
