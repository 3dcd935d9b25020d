//! Fuzzing of files with users or bans, and of stored password hashes.

use auth::user_file::{self, Format, RowSecret, SecretColumn, SuperuserWords};
use auth::{Kind, ban_file, is_valid_name, passwords};
use config::UserHash;

use crate::harness::fuzz;

#[test]
fn files_of_users_and_bans_are_read_or_refused() {
    let samples: [&[u8]; 5] = [
        b"\xef\xbb\xbfsep=;\r\nuser_id;password;is_superuser\r\n\"a\"\"b\";\"x;\ny\";TRUE\r\n\xc3\xb6;1,2E+3;\r\n",
        b"user_id password_hash salt\na 1bc29b36f623ba82aaf6724fd3b16718 s\nb hash1:md5:00:1bc29b36 \x80\n",
        b"\xff\xfeu\0s\0e\0r\0_\0i\0d\0\t\0p\0a\0s\0s\0w\0o\0r\0d\0\n\0a\0\t\0b\0",
        b"[{\"user_id\": 7, \"password\": \"\\u00f6\"},\n{\"user_id\": \"b\", \"password_hash\": \"$2b$04$m0CrhHm10qJ3lXRY.5zDGO3rS2KdeeWLuGmsfGlMfOxih58VYVfxe\"}]",
        b"as,who,until\npeerhost_net,::ffff:10.0.0.0/104,2030-01-31T12:00:00+01:00\nclientid_re,^(?!a)b+,9\n",
    ];
    let samples = samples.map(<[u8]>::to_vec);
    let format = Format {
        kind: Kind::Username,
        column: SecretColumn::Any,
        hash: UserHash::parse("md5,salt").unwrap(),
        superusers: SuperuserWords::Spreadsheet,
    };
    fuzz("user files", 10_000, |random| {
        let bytes = random.bytes(&samples, b"\",; \t\r\n[]{}:$\0\xc3\xff");
        let _ = ban_file::read(&bytes, 0);
        let names_only = Format { column: SecretColumn::Absent, superusers: SuperuserWords::OnlyTrue, ..format };
        let _ = user_file::read(&bytes, names_only);
        for user in user_file::read(&bytes, format).into_iter().flat_map(|file| file.users) {
            assert!(is_valid_name(&user.name) && user.line <= bytes.len());
            match user.secret {
                RowSecret::Password(password) => assert!(!password.is_empty()),
                RowSecret::Hash(hash) => assert!(passwords::is_self_describing(&hash), "{hash}"),
            }
        }
    });
}
