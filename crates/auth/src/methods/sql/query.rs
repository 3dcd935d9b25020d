//! Queries with placeholders for the names of a client.

use crate::back_end::ClientProfile;

/// An SQL query. The client's names are sent as bound parameters, never in the query text.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Query {
    pub text: String,
    /// Letter of the placeholder for each parameter.
    parameters: Vec<char>,
}

impl Query {
    /// Turns the placeholders `'%u'`, `'%c'`, `'%a'`, `'%C'` and `'%d'` into parameters, together with their quotes. Other texts with
    /// a percent sign stay as they are.
    pub fn new(setting: &str, parameter: impl Fn(usize) -> String) -> Query {
        let mut query = Query { text: String::new(), parameters: Vec::new() };
        let mut rest = setting;
        while let Some(quote) = rest.find("'%") {
            let (before, from) = rest.split_at(quote);
            query.text.push_str(before);
            let mut letters = from[2..].chars();
            match (letters.next(), letters.next()) {
                (Some(letter @ ('u' | 'c' | 'a' | 'C' | 'd')), Some('\'')) => {
                    query.parameters.push(letter);
                    query.text.push_str(&parameter(query.parameters.len()));
                    rest = letters.as_str();
                }
                _ => {
                    query.text.push_str("'%");
                    rest = &from[2..];
                }
            }
        }
        query.text.push_str(rest);
        query
    }

    /// Returns the values of the parameters. A missing name in a certificate is the text `undefined`, as in 4.4.
    pub fn values<'a>(
        &self,
        client: &'a ClientProfile,
        address: &'a str,
        missing_username: Option<&'a str>,
    ) -> Vec<Option<&'a str>> {
        let value = |letter: &char| match letter {
            'u' => client.username.as_deref().or(missing_username),
            'c' => Some(client.client_id.as_str()),
            'a' => Some(address),
            'C' => Some(client.common_name.as_deref().unwrap_or("undefined")),
            _ => Some(client.subject.as_deref().unwrap_or("undefined")),
        };
        self.parameters.iter().map(value).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_in_quotes_become_parameters() {
        let setting = "select 'ü%' from t where a='%u' or b = '%a' or c='%c'or'%C'='%d' or e='%u'";
        let query = Query::new(setting, |number| format!("${number}"));
        assert_eq!(query.text, "select 'ü%' from t where a=$1 or b = $2 or c=$3or$4=$5 or e=$6");
        let names = ClientProfile::new("c' or '1".into(), None, "127.0.0.1:1".parse().unwrap());
        let client = ClientProfile { common_name: Some("cn".into()), ..names };
        let values = query.values(&client, "::1", None);
        assert_eq!(values, [None, Some("::1"), Some("c' or '1"), Some("cn"), Some("undefined"), None]);
        assert_eq!(query.values(&client, "::1", Some("undefined"))[0], Some("undefined"));
    }

    #[test]
    fn other_texts_stay_as_they_are() {
        for setting in ["", "%u", "\"%u\"", "'%u%'", "'x-%u'", "'%x'", "'%", "'%u", "'%ü'", "''%'"] {
            let query = Query::new(setting, |_| "?".into());
            assert_eq!((query.text.as_str(), query.parameters.len()), (setting, 0));
        }
    }
}
