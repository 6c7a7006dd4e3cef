//! Configures MiniJinja so that an undefined value never reaches the output.

use std::sync::LazyLock;

use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Kwargs, Rest, ValueKind, ValueOrKwargs};
use minijinja::{AutoEscape, Environment, Error, ErrorKind, State, UndefinedBehavior, Value};

use crate::convert::{self, invalid};
use crate::operators;

/// Filters that turn a container into text or a number. An undefined element is an error.
const DEEP_FILTERS: [&str; 11] = [
    "e", "escape", "format", "join", "max", "min", "pprint", "safe", "string", "sum", "tojson",
];

/// Filters for which only an undefined argument is an error. `default`, and the filters that call other filters or tests,
/// are in neither list.
#[rustfmt::skip]
const SHALLOW_FILTERS: [&str; 30] = [
    "abs", "attr", "batch", "bool", "capitalize", "chain", "count", "dictsort", "first", "float", "groupby", "indent",
    "int", "items", "last", "length", "lines", "list", "lower", "replace", "reverse", "round", "slice", "sort", "split",
    "title", "trim", "unique", "upper", "zip",
];

/// Filters that would skip an item without the requested `attribute`, with the position of that argument if it has one.
const ATTRIBUTE_FILTERS: [(&str, Option<usize>); 7] = [
    ("groupby", Some(1)),
    ("join", Some(2)),
    ("max", None),
    ("min", None),
    ("sort", None),
    ("sum", Some(1)),
    ("unique", None),
];

/// Limits the search for undefined elements, because a namespace can contain itself.
const MAX_DEPTH: usize = 200;

/// The unwrapped filters.
static BUILTINS: LazyLock<Environment<'static>> = LazyLock::new(base_environment);

fn base_environment() -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    environment
}

pub(crate) fn environment() -> Result<Environment<'static>, Error> {
    let mut environment = base_environment();
    let mut syntax = SyntaxConfig::builder();
    syntax
        .keep_trailing_newline(true)
        .trim_blocks(true)
        .lstrip_blocks(true);
    environment.set_syntax(syntax.build()?);
    let deep = DEEP_FILTERS.map(|name| (name, true));
    for (name, is_deep) in deep
        .into_iter()
        .chain(SHALLOW_FILTERS.map(|name| (name, false)))
    {
        environment.add_filter(
            name,
            move |state: &mut State, arguments: Rest<ValueOrKwargs>| {
                let mut arguments = arguments.into_values();
                for argument in &arguments {
                    if argument.is_undefined() {
                        // This fails, except for the empty result of an `if` expression without `else`.
                        state.format(argument.clone())?;
                    } else if is_deep {
                        check_elements(argument, MAX_DEPTH)?;
                    }
                }
                check_attributes(name, &arguments)?;
                if let Some(operand) = convert::operand(name, &arguments)? {
                    arguments[0] = operand;
                }
                BUILTINS.empty_state().apply_filter(name, &arguments)
            },
        );
    }
    environment.set_formatter(|output, state, value| {
        check_elements(value, MAX_DEPTH)?;
        // JSON, TOML and YAML do not accept Jinja's `True` and `None`.
        let value = match value.kind() {
            ValueKind::Bool => &Value::from(value.is_true().to_string()),
            ValueKind::None => &Value::from("null"),
            _ => value,
        };
        minijinja::escape_formatter(output, state, value)
    });
    environment.set_unknown_method_callback(call_method);
    environment.add_function(operators::OPERAND_FUNCTION, |value: Value| {
        check_elements(&value, MAX_DEPTH).map(|()| value)
    });
    operators::register(&mut environment);
    convert::register(&mut environment);
    Ok(environment)
}

pub(crate) fn render(environment: &Environment, name: &str, source: &str) -> Result<String, Error> {
    // Syntax errors are reported for the original text.
    environment.template_from_named_str(name, source)?;
    environment.render_named_str(name, &operators::rewrite(source), ())
}

/// Fails if a container has an undefined element at any level.
fn check_elements(value: &Value, depth: usize) -> Result<(), Error> {
    let kind = value.kind();
    if kind == ValueKind::Invalid {
        return Err(invalid(value.to_string()));
    }
    if !matches!(kind, ValueKind::Seq | ValueKind::Iterable | ValueKind::Map) {
        return Ok(());
    }
    let depth = depth
        .checked_sub(1)
        .ok_or_else(|| invalid("the value is nested too deeply".to_owned()))?;
    for item in value.try_iter()? {
        let element = match kind {
            ValueKind::Map if !item.is_undefined() => value.get_item(&item)?,
            _ => item,
        };
        if element.is_undefined() {
            return Err(ErrorKind::UndefinedError.into());
        }
        check_elements(&element, depth)?;
    }
    Ok(())
}

/// Fails if an item lacks the attribute that a filter was asked to use, unless the call gives a default.
fn check_attributes(filter: &str, arguments: &[Value]) -> Result<(), Error> {
    let Some((_, position)) = ATTRIBUTE_FILTERS.iter().find(|(name, _)| *name == filter) else {
        return Ok(());
    };
    let keyword = |name: &str| {
        let keywords = Kwargs::try_from(arguments.last()?.clone()).ok()?;
        keywords.peek::<Option<Value>>(name).ok()?
    };
    let attribute = keyword("attribute").or_else(|| arguments.get((*position)?).cloned());
    let Some(paths) = attribute
        .as_ref()
        .and_then(Value::as_str)
        .filter(|_| keyword("default").is_none())
    else {
        return Ok(());
    };
    // Only `sort` takes several keys.
    let paths = paths.split(|c| c == ',' && filter == "sort").map(str::trim);
    let items = arguments[0].try_iter()?.collect::<Vec<_>>();
    for path in paths.filter(|path| !path.is_empty()) {
        let step = |value: Value, part: &str| match part.parse() {
            Ok(index) => value.get_item_by_index(index),
            Err(_) => value.get_attr(part),
        };
        for item in &items {
            if path.split('.').try_fold(item.clone(), step)?.is_undefined() {
                let text = format!("{filter}: an item has no attribute {path}");
                return Err(Error::new(ErrorKind::UndefinedError, text));
            }
        }
    }
    Ok(())
}

/// Implements the methods of Python's `dict` and `str` that Jinja templates commonly call.
fn call_method(
    state: &mut State,
    value: &Value,
    name: &str,
    arguments: &[Value],
) -> Result<Value, Error> {
    let mut filter =
        |name| state.apply_filter(name, &[std::slice::from_ref(value), arguments].concat());
    let text = value.as_str().unwrap_or_default();
    match (value.kind(), name, arguments) {
        (ValueKind::Map, "items", []) => filter("items"),
        (ValueKind::Map, "keys", []) => filter("list"),
        (ValueKind::Map, "values", []) => {
            value.try_iter()?.map(|key| value.get_item(&key)).collect()
        }
        (ValueKind::Map, "get", [key]) => value.get_item(key),
        (ValueKind::Map, "get", [key, default]) => {
            let item = value.get_item(key)?;
            Ok(if item.is_undefined() {
                default.clone()
            } else {
                item
            })
        }
        (ValueKind::String, "lower" | "upper" | "replace" | "split", _) => filter(name),
        (ValueKind::String, "strip", _) => filter("trim"),
        (ValueKind::String, "splitlines", []) => filter("lines"),
        (ValueKind::String, "startswith" | "endswith", [affix]) => {
            let affix = affix
                .as_str()
                .ok_or_else(|| invalid(format!("{name} expects a string")))?;
            Ok(Value::from(if name == "startswith" {
                text.starts_with(affix)
            } else {
                text.ends_with(affix)
            }))
        }
        _ => Err(ErrorKind::UnknownMethod.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(source: &str) -> Result<String, Error> {
        render(&environment()?, "t", source)
    }

    #[test]
    fn no_filter_turns_an_undefined_value_into_output() {
        let others = [
            "map('upper')",
            "select",
            "reject",
            "selectattr('a')",
            "rejectattr('a')",
        ];
        for filter in DEEP_FILTERS.iter().chain(&SHALLOW_FILTERS).chain(&others) {
            let error = rendered(&format!("{{{{ nope | {filter} }}}}")).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::UndefinedError, "{filter}: {error}");
        }
    }

    #[test]
    fn undefined_elements_do_not_reach_the_output() {
        for expression in [
            "[nope]",
            "{'a': [1, nope]} | tojson",
            "['a', nope] | join(',')",
            "'%s' | format(nope)",
            "'a' | replace('a', nope)",
            "[{'a': 1}] | map(attribute='b') | join",
            "[nope] | map('tojson') | first",
            "{'a': 1}.get('b')",
            "nope ~ 'a'",
        ] {
            let result = rendered(&format!("{{{{ {expression} }}}}"));
            assert_eq!(
                result.map_err(|e| e.kind()),
                Err(ErrorKind::UndefinedError),
                "{expression}"
            );
        }
    }

    #[test]
    fn missing_attributes_and_nested_values_are_errors() {
        let filters = [
            "sum(attribute='a')",
            "sum('a')",
            "join(',', attribute='a')",
            "join(',', 'a')",
            "min(attribute='a')",
            "max(attribute='a')",
            "sort(attribute='b, a')",
            "unique(attribute='a') | list",
            "groupby('a') | length",
        ];
        let others = [
            "[{'a': {'b': 1}}, {'a': {}}] | sum(attribute='a.b')",
            "[[1], []] | sum(attribute='0')",
            "'a' ~ [nope]",
            "{'k': {'a': 1}.b} ~ 'a'",
            "'a' ~ 1 ~ [[nope]] * 2 ~ 'b'",
            "('a' ~ [nope]) | upper",
            "'a' ~ [nope] < 'b'",
        ];
        let filtered = filters.map(|filter| format!("[{{'a': 1, 'b': 1}}, {{'b': 2}}] | {filter}"));
        let mut accepted = Vec::from_iter(filtered.into_iter().chain(others.map(str::to_owned)));
        accepted.retain(|expression| {
            let result = rendered(&format!("{{{{ {expression} }}}}"));
            result.map_err(|error| error.kind()) != Err(ErrorKind::UndefinedError)
        });
        assert_eq!(accepted, [""; 0]);
    }

    #[test]
    fn defaults_filters_and_methods_work() {
        for (expression, expected) in [
            ("nope | default('d')", "d"),
            ("'a' if nope is defined else 'b'", "b"),
            ("('a' if false) | upper", ""),
            ("'a' if false", ""),
            (
                "[{'a': [2]}, {'a': [3]}] | sum(attribute='a.0', start=1)",
                "6",
            ),
            (
                "[{'a': 1}, {}] | selectattr('a', 'defined') | sum(attribute='a')",
                "1",
            ),
            ("[{'a': 1}, {}] | groupby('a', default=2) | length", "2"),
            (
                "[{'a': 1}, {}] | map(attribute='a') | select('defined') | join",
                "1",
            ),
            (
                "[{'a': 2}, {'a': 1}] | sort(attribute='a', reverse=true) | map(attribute='a') | join",
                "21",
            ),
            ("{'a': none} | tojson(indent=1)", "{\n \"a\": null\n}"),
            ("'%s:%d' | format('a', 1)", "a:1"),
            ("'<&>' | e", "&lt;&amp;&gt;"),
            ("true }} {{ false }} {{ none", "true false null"),
            ("{'a': 1}.items() | first | join('=')", "a=1"),
            (
                "{'a': 1}.keys() | join }}{{ {'a': 1}.values() | sum }}{{ {}.get('a', 2)",
                "a12",
            ),
            (
                "' A,b '.strip().lower().split(',') | join('-') }} {{ 'ab'.startswith('a')",
                "a-b true",
            ),
        ] {
            assert_eq!(
                rendered(&format!("{{{{ {expression} }}}}")).unwrap(),
                expected
            );
        }
    }

    #[test]
    fn a_conversion_is_exact_or_fails() {
        let json = r#"{"id":123456789012345678901234,"ratio":0.50,"long":0.12345678901234567890123,"huge":1e999}"#;
        let mut environment = environment().unwrap();
        environment.add_global("j", convert::json(json).unwrap());
        #[rustfmt::skip]
        let cases = [
            ("'false\\n' | bool", Some("false")), ("' Yes' | bool", Some("true")), ("'maybe' | bool", None), ("'' | bool", None),
            ("'9007199254740993' | float", None), ("'1e400' | float", None), ("'nan' | float", None),
            ("'8080\\n' | int", Some("8080")), ("'8080\\n' | int(80)", Some("8080")), ("'' | int(80)", Some("80")),
            ("'9007199254740993.0' | int", Some("9007199254740993")), ("'1e5' | int(base=16)", Some("485")),
            ("'1.5' | int", None), ("'1234e56' | int(80)", None), ("'nan' | int", None), ("' 1.5 ' | float | int", Some("1")),
            ("j.id", Some("123456789012345678901234")), ("j.id | tojson", Some("123456789012345678901234")), ("j.ratio * 3", Some("1.5")),
            ("j.long", None), ("j['huge'] | default(1)", None), ("j | tojson", None), ("j.values() | join", None),
            ("'é' | b64encode", Some("w6k=")), ("'w6k=\\n' | b64decode", Some("é")), ("'/w==' | b64decode", None),
        ];
        for (expression, expected) in cases {
            let result = render(&environment, "t", &format!("{{{{ {expression} }}}}"));
            assert_eq!(result.as_deref().ok(), expected, "{expression}: {result:?}");
        }
    }

    #[test]
    fn comparisons_need_operands_of_one_type() {
        for source in [
            "{{ '80' > 100 }}",
            "{% set n = '80' %}{% if 1 and 100 <= n %}{% endif %}",
            "{{ [1 < 2 < '3'] }}",
            "{{ none < 1 }}",
            "{{ '80' is gt(100) }}",
            "{{ ['80'] | select('>', 100) | list }}",
        ] {
            let error = rendered(source).unwrap_err().to_string();
            assert!(error.contains("cannot compare"), "{source}: {error}");
        }
        let error = rendered("\n{{ nope > 1 }}").unwrap_err();
        assert_eq!(
            (error.kind(), error.line()),
            (ErrorKind::UndefinedError, Some(2))
        );
    }

    #[test]
    fn valid_comparisons_keep_their_meaning() {
        let plain = {
            let mut environment = environment().unwrap();
            environment.remove_global(operators::FUNCTION);
            environment
        };
        for source in [
            "{{ '80'|int > 100 }} {{ 1+2*3>=7 }} {{ -1 < 0.5 <= 1 == 1 }} {{ 'a' ~ 'b' < 'b' }} {{ 3 < 2 < 'x' }}",
            "a > b {# 1 > '1' #} {{ '>' ~ \"\\\"<}}\" }} {% raw %}{{ 1 > '1' }}{% endraw %} é < {{ 'é' > 'e' }}",
            "{%- if not 1 > 2 and (2 > 1 or 0) -%} y {%- elif 1<2 +%} n {%+ endif %} {{- 1 < 2 -}} .",
            "{% for n in range(4) if n > 1 %}{{ n if loop.index < 2 else n >= 3 }}{% endfor %}",
            "{% set a = 1 < 2 %}{{ a }} {{ {'k': {'j': 2 > 1}}.k.j }} {{ [1, 2][1 if 1 > 0 else 0:] }}",
            "{{ dict(a=1 > 2, b=[1] < [2]) }} {{ 1 is not none > 0 }} {{ {'in': 1}.in > 0 }} {{ 1 not in [2 < 3] }}",
            "{% macro m(a, b=1 > 0) %}{{ a <\n b }}{% endmacro %}{{ m(0) }}{%- raw -%} {% if %} > {%- endraw -%}",
            "{{ 'a' ~ -1 ~ 2 * -3 ~ 1e-3 ~ [1] ~ none }} {{ 'a' ~ 'b' + 'c' ~ 'd' }} {{ -1 ~ 'x' | upper }} ~",
            "{{ 'a' ~ ('b' if false) ~ nope | default(1) }} {{ 'a' ~ 1 < 'a' ~ 2 }} {{ 1 ~ 2 == '12' }} {{ 1 ~ 2 in ['12'] }}",
            "{% set s = 'a' ~ 1 if 1 ~ 1 else 2 ~ 2 %}{{ {s ~ 1: s[0:1] ~ '~'} }} {{- 1 is not none ~ 'x' -}} .",
        ] {
            let expected = plain.render_str(source, ()).unwrap();
            assert_eq!(
                rendered(source).unwrap(),
                expected,
                "{}",
                operators::rewrite(source)
            );
        }
    }
}
