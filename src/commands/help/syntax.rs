//! Converts the syntax in the row of a command to the arguments in COMMAND DOCS, from which redis-cli makes
//! its hints and its help.

use quorate_wire::resp::ReplyWriter;

/// The names of arguments that are keys.
pub(crate) const KEY_NAMES: [&str; 6] = ["key", "key1", "key2", "newkey", "source", "destination"];

/// An argument, or a group of them.
#[derive(Clone, Default, PartialEq, Debug)]
pub(crate) struct Argument {
    pub(crate) name: String,
    /// The literal word before the argument.
    pub(crate) token: Option<&'static str>,
    pub(crate) form: Form,
    pub(crate) is_optional: bool,
    pub(crate) is_repeated: bool,
}

#[derive(Clone, Default, PartialEq, Debug)]
pub(crate) enum Form {
    /// A word that the client chooses.
    #[default]
    Word,
    /// Only the token.
    Token,
    OneOf(Vec<Argument>),
    Block(Vec<Argument>),
}

impl Argument {
    /// Whether it is repeated, or one of its parts.
    pub(crate) fn has_list(&self) -> bool {
        self.is_repeated
            || matches!(&self.form, Form::OneOf(parts) | Form::Block(parts)
                if parts.iter().any(Self::has_list))
    }
}

/// The arguments in a syntax; see [`Command::syntax`](crate::Command::syntax).
pub(crate) fn parse(mut syntax: &'static str) -> Vec<Argument> {
    parse_group(&mut syntax).0.into_iter().flat_map(attach_tokens).collect()
}

/// Parses up to the end of the present brackets. Returns the alternatives, and whether they are repeated.
fn parse_group(rest: &mut &'static str) -> (Vec<Vec<Argument>>, bool) {
    let (mut alternatives, mut sequence, mut is_repeated) = (Vec::new(), Vec::new(), false);
    loop {
        let text = rest.trim_start();
        let length = text.find([' ', '[', ']', '<', '>']).map_or(text.len(), |at| at.max(1));
        let word;
        (word, *rest) = text.split_at(length);
        match word {
            "" | "]" | ">" => break,
            "|" => alternatives.push(std::mem::take(&mut sequence)),
            "..." => is_repeated = true,
            "[" | "<" => {
                let (inner, is_repeated) = parse_group(rest);
                // `a b [a b ...]` is one or more of `a b`.
                let is_required = is_repeated && inner.len() == 1 && sequence.ends_with(&inner[0]);
                if is_required {
                    sequence.truncate(sequence.len() - inner[0].len());
                }
                let alternatives = inner.into_iter().map(|it| group(attach_tokens(it), Form::Block));
                let mut argument = group(alternatives.collect(), Form::OneOf);
                argument.is_optional |= word == "[" && !is_required;
                argument.is_repeated |= is_repeated;
                sequence.push(argument);
            }
            _ if word.contains(char::is_lowercase) => {
                sequence.push(Argument { name: word.to_owned(), ..Argument::default() });
            }
            _ => {
                let name = word.to_lowercase();
                sequence.push(Argument { name, token: Some(word), form: Form::Token, ..Argument::default() });
            }
        }
    }
    alternatives.push(sequence);
    (alternatives, is_repeated)
}

/// Several arguments as one. A single argument needs no group.
fn group(mut arguments: Vec<Argument>, form: fn(Vec<Argument>) -> Form) -> Argument {
    if arguments.len() == 1 {
        return arguments.remove(0);
    }
    let names: Vec<&str> = arguments.iter().map(|argument| &*argument.name).collect();
    Argument { name: names.join("-"), form: form(arguments), ..Argument::default() }
}

/// Makes each literal word the token of the argument after it, if both are required.
fn attach_tokens(sequence: Vec<Argument>) -> Vec<Argument> {
    let mut attached: Vec<Argument> = Vec::new();
    for mut argument in sequence {
        let takes_token = argument.token.is_none() && !argument.is_optional;
        if let Some(literal) =
            attached.pop_if(|last| takes_token && last.form == Form::Token && !last.is_optional)
        {
            argument.token = literal.token;
        }
        attached.push(argument);
    }
    attached
}

/// Writes the value of the field `arguments`.
pub(crate) fn write(arguments: &[Argument], reply: &mut ReplyWriter<'_>) {
    reply.array(arguments.len());
    for Argument { name, token, form, is_optional, is_repeated } in arguments {
        let (kind, inner) = match form {
            Form::Word => (if KEY_NAMES.contains(&&**name) { "key" } else { "string" }, None),
            Form::Token => ("pure-token", None),
            Form::OneOf(inner) => ("oneof", Some(inner)),
            Form::Block(inner) => ("block", Some(inner)),
        };
        // WEIGHTS is the only token that is not repeated with its argument.
        let repeats_token = *is_repeated && token.is_some_and(|token| token != "WEIGHTS");
        let flags =
            [("optional", *is_optional), ("multiple", *is_repeated), ("multiple_token", repeats_token)];
        let flags: Vec<&str> = flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| *flag).collect();
        let texts: Vec<_> =
            [("name", &**name), ("type", kind)].into_iter().chain(token.map(|it| ("token", it))).collect();
        reply.map(texts.len() + usize::from(!flags.is_empty()) + usize::from(inner.is_some()));
        texts.into_iter().flat_map(<[&str; 2]>::from).for_each(|text| reply.bulk(text.as_bytes()));
        if !flags.is_empty() {
            reply.bulk(b"flags");
            reply.set(flags.len());
            flags.iter().for_each(|flag| reply.simple(flag));
        }
        if let Some(inner) = inner {
            reply.bulk(b"arguments");
            write(inner, reply);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::resp::Protocol;

    use super::*;

    #[test]
    fn tokens_choices_and_repetitions_have_the_form_of_redis() {
        let mut bytes = Vec::new();
        write(
            &parse("key [NX | EX seconds] field value [field value ...]"),
            &mut ReplyWriter::new(&mut bytes, Protocol::Resp3),
        );
        let text = String::from_utf8(bytes).expect("the reply is text");
        let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with('$')).collect();
        let expected = "*3 %2 name key type key \
            %4 name nx-seconds type oneof flags ~1 +optional arguments *2 \
            %3 name nx type pure-token token NX %3 name seconds type string token EX \
            %4 name field-value type block flags ~1 +multiple arguments *2 \
            %2 name field type string %2 name value type string";
        assert_eq!(lines.join(" "), expected);
    }
}
