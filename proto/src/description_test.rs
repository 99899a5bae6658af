//! The rules of each field, and that they hold for what is decoded.

use super::{Description, DetailFields, Details, DetailsError};
use crate::samples;

fn none() -> Details {
    Details::default()
}

#[test]
fn path_is_relative_and_stays_below_its_folder() {
    let longest = vec!["x".repeat(204); 5].join("/");
    for path in ["a", "DCIM/100CANON/IMG_0001.JPG", "a\\..\\b", ".hidden/...", "写真/a\nb", &longest] {
        assert_eq!(none().with_path(path).unwrap().path(), Some(path));
    }
    for path in ["", "/etc/passwd", "a/", "a//b", "./a", "a/../b", "..", "a\0b", &"x".repeat(256)] {
        assert!(matches!(none().with_path(path), Err(DetailsError::PathPart(_))), "{path:?}");
    }
    assert_eq!(none().with_path(&format!("{longest}x")), Err(DetailsError::PathLength(1025)));
}

#[test]
fn name_is_the_end_of_the_path() {
    let details = none().with_path("a/b.jpg").unwrap();
    assert_eq!(Description::new("", details.clone()), Description::new("b.jpg", details.clone()));
    assert_eq!(Description::new("c.jpg", details.clone()), Err(DetailsError::Name("c.jpg".into())));
    assert_eq!(Description::new("c.jpg", none()), Ok(Description::named("c.jpg")));
    assert_eq!(details.clone().renamed("c").path(), Some("a/c"));
    for name in ["", "..", "c/d"] {
        assert_eq!(details.clone().renamed(name), none(), "{name:?}");
    }
}

#[test]
fn time_keeps_its_nanoseconds_on_both_sides_of_1970() {
    for ns in [0, 1, -1, 1_798_000_000_123_456_789, i64::MAX, -i64::MAX] {
        let details = none().with_modified_ns(ns);
        assert_eq!(none().with_modified(details.modified().unwrap()).unwrap().modified_ns(), Some(ns));
    }
    let late = none().with_modified_ns(i64::MAX).modified().unwrap() + std::time::Duration::from_nanos(1);
    assert_eq!(none().with_modified(late), Err(DetailsError::Time));
}

#[test]
fn content_type_fits_into_a_header() {
    for text in ["image/jpeg", "image/svg+xml", "text/plain ; charset=\"utf-8\""] {
        assert_eq!(none().with_content_type(text).unwrap().content_type(), Some(text));
    }
    for text in ["", "jpeg", "image/", "/jpeg", "a/b/c", "a/b, c/d", "a/b; x\r\ny: z", "a/ä", &format!("a/{:254}", "b")]
    {
        assert_eq!(none().with_content_type(text), Err(DetailsError::ContentType), "{text:?}");
    }
}

#[test]
fn labels_are_a_bounded_map() {
    let of = |labels: &[&str]| labels.iter().try_fold(none(), |details, label| details.with_label_text(label));
    let details = of(&["b=x=y", "a.b=", "a=1"]).unwrap();
    assert_eq!(details.labels().collect::<Vec<_>>(), [("a", "1"), ("a.b", ""), ("b", "x=y")]);
    assert!(details.has_labels_of(&of(&["a=1", "a.b="]).unwrap()) && details.has_labels_of(&none()));
    assert!(!details.has_labels_of(&of(&["a=2"]).unwrap()) && !details.has_labels_of(&of(&["A=1"]).unwrap()));
    for label in ["a", "=1", "a b=1", "ä=1", "a=\0"] {
        assert_eq!(of(&[label]), Err(DetailsError::Label(label.into())));
    }
    assert!(matches!(none().with_label("a=b", "c"), Err(DetailsError::Label(_))));
    assert_eq!(of(&["a=1", "a=1"]), of(&["a=1"]));
    assert_eq!(of(&["a=1", "a=2"]), Err(DetailsError::LabelTwice("a".into())));
    assert!(none().with_label("a", &"x".repeat(2047)).is_ok());
    assert_eq!(none().with_label("a", &"x".repeat(2048)), Err(DetailsError::Labels));
    let full = (0..32).try_fold(none(), |details, number| details.with_label(&number.to_string(), "")).unwrap();
    assert_eq!(full.with_label("a", ""), Err(DetailsError::Labels));
}

#[test]
fn fields_of_a_sealed_image_give_the_same_details() {
    for details in samples::details() {
        let later = [("colour".to_owned(), "red".to_owned())];
        assert_eq!(Details::from_fields(&[&details.to_fields()[..], &later].concat()), Ok(details));
    }
    assert!(Details::from_fields(&[("path".to_owned(), "../a".to_owned())]).is_err());
}

#[test]
fn decoded_fields_are_checked() {
    let with = |change: fn(&mut DetailFields)| {
        let mut fields = DetailFields::default();
        change(&mut fields);
        Details::checked(fields)
    };
    assert_eq!(with(|_| {}), Ok(none()));
    assert!(with(|fields| fields.path = Some("../a".into())).is_err());
    assert!(with(|fields| fields.content_type = Some("a\nb".into())).is_err());
    assert!(with(|fields| fields.labels = vec!["a=1".into(), "a=2".into()]).is_err());
}

#[test]
fn packed_description_comes_back_with_every_field() {
    let details = Details::default().with_modified_ns(-5).with_content_type("image/png").unwrap();
    let details = details.with_etag("ab-2").unwrap().with_label("b", "").unwrap().with_label("a", "ü=\n").unwrap();
    let with_path = details.clone().with_path("día/a.png").unwrap();
    for (name, details) in [("", Details::default()), ("", details.clone()), ("é", details), ("a.png", with_path)] {
        let description = Description::new(name, details).unwrap();
        let mut bytes = Vec::new();
        description.pack(&mut bytes);
        assert_eq!(Description::unpack(&bytes), Some(description));
    }
    for bytes in [&b"n../a\0"[..], b"p/etc\0", b"x\0", b"\0\0", b"n\xff"] {
        assert_eq!(Description::unpack(bytes), None);
    }
}
