//! Object definitions: the names and types of resources, built in or from OMA's XML files.
#![deny(clippy::indexing_slicing)]

use std::collections::BTreeMap;

use roxmltree::{Document, Node, ParsingOptions};

use super::content::value::ResourceType;
use super::path::Path;

/// All known objects.
///
/// The versions of an object are merged, because a fleet has devices of each. The highest version decides a conflict.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Objects {
    names: BTreeMap<u16, (Version, String)>,
    resources: BTreeMap<(u16, u16), (Version, Resource)>,
}

/// The definition of a resource.
#[derive(Debug, Clone, PartialEq)]
pub struct Resource {
    /// The name of the resource, such as `Battery Level`.
    pub name: String,
    /// `R`, `W`, `RW`, `E`, or empty.
    pub operations: String,
    /// The data type; `None` for an executable resource.
    pub data_type: Option<ResourceType>,
}

/// Major and minor version. Built-in definitions have none, so every file overrides them.
type Version = Option<(u16, u16)>;

impl Objects {
    /// Returns the core objects, 0 to 7.
    pub fn standard() -> Objects {
        let (mut objects, mut object) = (Objects::default(), 0);
        for line in include_str!("standard-objects.txt").lines().filter(|line| !line.starts_with('#')) {
            let (id, rest) = line.split_once(' ').expect("a row has several columns");
            let id = id.trim_start_matches('/').parse().expect("a row starts with an id");
            if line.starts_with('/') {
                object = id;
                objects.names.insert(id, (None, rest.to_owned()));
            } else if let [operations, data_type, name] = *rest.splitn(3, ' ').collect::<Vec<_>>() {
                let resource = Resource::new(name, operations.trim_matches('-'), data_type);
                objects.resources.insert((object, id), (None, resource));
            }
        }
        // EMQ X 4.4 has no definition file for object 4, so its REST API shows the path in place of a name.
        objects.names.remove(&4);
        objects
    }

    /// Adds the objects of an XML file. On an error nothing is changed, and the error text names the cause.
    pub fn add_file(&mut self, text: &str) -> Result<(), String> {
        let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
        let document = Document::parse_with_options(text.trim_start(), options)
            .map_err(|error| format!("invalid XML: {error}"))?;
        let mut added = Objects::default();
        children(document.root_element(), "Object").try_for_each(|object| added.add_object(object))?;
        if added.names.is_empty() {
            return Err("no <Object> in <LWM2M>".to_owned());
        }
        added.names.into_iter().for_each(|(id, name)| insert_if_newer_version(&mut self.names, id, name));
        added.resources.into_iter().for_each(|(id, one)| insert_if_newer_version(&mut self.resources, id, one));
        Ok(())
    }

    fn add_object(&mut self, node: Node) -> Result<(), String> {
        let object = parse_id(node, "ObjectID", &child_text(node, "ObjectID"))?;
        let version = child_text(node, "ObjectVersion");
        let (major, minor) = version.split_once('.').unwrap_or((&version, ""));
        let version = Some((major.parse().unwrap_or(1), minor.parse().unwrap_or(0)));
        insert_if_newer_version(&mut self.names, object, (version, child_text(node, "Name")));
        for item in children(node, "Resources").flat_map(|resources| children(resources, "Item")) {
            let id = parse_id(item, "ID", item.attribute("ID").unwrap_or_default())?;
            let resource =
                Resource::new(&child_text(item, "Name"), &child_text(item, "Operations"), &child_text(item, "Type"));
            insert_if_newer_version(&mut self.resources, (object, id), (version, resource));
        }
        Ok(())
    }

    /// The name of an object.
    pub fn name(&self, object: u16) -> Option<&str> {
        self.names.get(&object).map(|(_, name)| name.as_str())
    }

    /// The definition for the path of a resource or resource instance.
    pub fn resource(&self, path: Path) -> Option<&Resource> {
        let [object, _, resource, ..] = *path.ids() else { return None };
        self.resources.get(&(object, resource)).map(|(_, resource)| resource)
    }

    pub(super) fn data_type(&self, path: Path) -> Option<ResourceType> {
        self.resource(path)?.data_type
    }
}

impl Resource {
    fn new(name: &str, operations: &str, data_type: &str) -> Resource {
        Resource {
            name: name.to_owned(),
            operations: operations.to_owned(),
            data_type: ResourceType::from_name(data_type),
        }
    }
}

fn insert_if_newer_version<K: Ord, T>(table: &mut BTreeMap<K, (Version, T)>, key: K, new: (Version, T)) {
    if table.get(&key).is_none_or(|(version, _)| *version <= new.0) {
        table.insert(key, new);
    }
}

fn children<'a, 'x>(node: Node<'a, 'x>, name: &'static str) -> impl Iterator<Item = Node<'a, 'x>> {
    node.children().filter(move |child| child.tag_name().name() == name)
}

/// Returns the text of a child element. An XML comment may split that text into parts.
fn child_text(node: Node, name: &'static str) -> String {
    let parts = children(node, name).take(1).flat_map(|child| child.children()).filter(Node::is_text);
    parts.filter_map(|part| part.text()).collect::<String>().trim().to_owned()
}

fn parse_id(node: Node, name: &str, text: &str) -> Result<u16, String> {
    text.trim().parse().map_err(|_| {
        let line = node.document().text_pos_at(node.range().start).row;
        format!("the element in line {line} has the {name} {text:?}, which is not a number from 0 to 65535")
    })
}

#[cfg(test)]
mod tests {
    use config::text_file::{Comments, decode};

    use super::*;

    fn file(object: u16, version: &str, items: &[(&str, &str)]) -> String {
        let item = |(id, data_type): &(&str, &str)| {
            format!("<Item ID='{id}'><Name>°C</Name><Operations>R</Operations><Type>{data_type}</Type></Item>\n")
        };
        format!(
            "<?xml version='1.0' encoding='utf-8'?>\n<LWM2M><Object><Name>Meter</Name><ObjectID>{object}</ObjectID>\n\
             <ObjectVersion>{version}</ObjectVersion><Resources>{}</Resources></Object></LWM2M>",
            items.iter().map(item).collect::<String>()
        )
    }

    fn with(files: &[&[u8]]) -> Objects {
        let mut objects = Objects::standard();
        files.iter().for_each(|file| objects.add_file(&decode(file, Comments::Xml).unwrap()).unwrap());
        objects
    }

    fn type_of(objects: &Objects, path: &str) -> Option<ResourceType> {
        objects.data_type(Path::parse(path).unwrap())
    }

    #[test]
    fn the_core_objects_are_built_in() {
        let objects = Objects::standard();
        assert!(objects.names.keys().copied().eq([0, 1, 2, 3, 5, 6, 7]));
        assert_eq!(type_of(&objects, "/4/0/2"), Some(ResourceType::Integer));
        assert_eq!(objects.name(1), Some("LwM2M Server"));
        assert_eq!(type_of(&objects, "/1/0/11"), Some(ResourceType::Unsigned));
        for (_, resource) in objects.resources.values() {
            assert_eq!(resource.data_type.is_none(), resource.operations == "E", "{resource:?}");
        }
    }

    #[test]
    fn a_file_is_read_however_an_editor_has_saved_it() {
        let text = file(3303, "", &[("5700", "Float")]);
        let expected = with(&[text.as_bytes()]);
        assert_eq!(type_of(&expected, "/3303/1/5700"), Some(ResourceType::Float));
        let marked = format!("\u{feff}{text}");
        let variants: [Vec<u8>; 8] = [
            marked.clone().into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            [text.as_bytes(), b"<!-- \xb0C -->"].concat(),
            format!("\n{text}").replace('\n', "\r\n").into(),
            text.replace("Float", "\n <!-- was Integer --> float\n").into(),
            text.replace("Meter", "<![CDATA[Meter]]>").into(),
            text.replace("<LWM2M>", "<!DOCTYPE LWM2M><LWM2M xmlns='urn:oma'>").into(),
        ];
        for (number, variant) in variants.iter().enumerate() {
            assert!(with(&[variant]) == expected, "variant {number}");
        }
    }

    #[test]
    fn versions_are_merged_in_any_order_and_override_the_built_in_object() {
        let old = file(3, "1.2", &[("0", "Opaque"), ("9", "Time")]);
        let new = file(3, "1.10", &[("9", "Float")]);
        for files in [[&old, &new], [&new, &old]] {
            let objects = with(&files.map(|file| file.as_bytes()));
            let types = ["/3/0/0", "/3/0/9", "/3/0/1"].map(|path| type_of(&objects, path).unwrap());
            assert_eq!(types, [ResourceType::Opaque, ResourceType::Float, ResourceType::String]);
        }
    }

    #[test]
    fn a_broken_file_changes_nothing_and_the_error_names_the_cause() {
        let bad_id = file(3, "", &[("0", "Time"), ("x", "Time")]);
        let mut objects = Objects::standard();
        for (text, cause) in
            [(&*bad_id, "line 4 has the ID \"x\""), ("<LWM2M>", "invalid XML"), ("<html/>", "no <Object>")]
        {
            let error = objects.add_file(text).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
        assert!(objects == Objects::standard());
    }
}
