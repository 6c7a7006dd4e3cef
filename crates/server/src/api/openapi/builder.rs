//! Assembles an OpenAPI document from operations and the schemas of their types.

use std::collections::BTreeMap;
use utoipa::ToSchema;
use utoipa::openapi::path::{OperationBuilder, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{
    ComponentsBuilder, Content, HttpMethod, InfoBuilder, LicenseBuilder, Object, ObjectBuilder,
    OpenApi, OpenApiBuilder, Paths, Ref, RefOr, Required, ResponseBuilder, Schema,
    SecurityRequirement, Type,
};
use zooid_model::api::Problem;

/// OpenAPI Generator requires it as the identifier too.
const LICENSE: &str = "Apache-2.0";

pub(super) const JSON: &str = "application/json";

type Schemas = BTreeMap<String, RefOr<Schema>>;

/// A document under construction.
#[derive(Default)]
pub(super) struct Document {
    paths: Paths,
    schemas: Schemas,
}

impl Document {
    /// Registers a type and the types that it contains, and returns a reference to it.
    pub(super) fn schema<T: ToSchema>(&mut self) -> RefOr<Schema> {
        let mut schemas = vec![(T::name().into_owned(), T::schema())];
        T::schemas(&mut schemas);
        for (name, schema) in schemas {
            let previous = self.schemas.insert(name.clone(), schema.clone());
            debug_assert!(
                previous.is_none_or(|previous| previous == schema),
                "two API types are named {name}"
            );
        }
        Ref::from_schema_name(T::name()).into()
    }

    /// A response with a JSON body.
    pub(super) fn json<T: ToSchema>(&mut self, description: &str) -> ResponseBuilder {
        response(description).content(JSON, Content::new(Some(self.schema::<T>())))
    }

    /// An error response.
    pub(super) fn problem(&mut self, description: &str) -> ResponseBuilder {
        let content = Content::new(Some(self.schema::<Problem>()));
        response(description).content("application/problem+json", content)
    }

    /// Adds an operation, with its ID and the error response that all operations share.
    pub(super) fn add(&mut self, method: HttpMethod, path: &str, operation: OperationBuilder) {
        let error = match method {
            HttpMethod::Head => response("An error"),
            _ => self.problem("An error"),
        };
        let operation = operation
            .operation_id(Some(operation_id(&method, path)))
            .response("default", error);
        self.paths.add_path_operation(path, vec![method], operation);
    }

    pub(super) fn finish(self) -> OpenApi {
        let info = InfoBuilder::new()
            .title("Zooid HTTP API")
            .version(zooid_runtime::VERSION)
            .description(Some(
                "Reads and writes znodes, and reports on the ensemble. ACLs and limits apply as on the client port.",
            ))
            .license(Some(LicenseBuilder::new().name(LICENSE).identifier(Some(LICENSE)).build()));
        let mut basic = Http::new(HttpAuthScheme::Basic);
        basic.description = Some("The user name and password of the digest scheme, or `zooid.admin` and an administrator's secret.".to_owned());
        let mut bearer = Http::new(HttpAuthScheme::Bearer);
        bearer.description = Some("An administrator's secret, from `zooid admin add`.".to_owned());
        let schemas = self.schemas.iter().map(|(name, schema)| {
            let merged = merge_flattened(schema, &self.schemas);
            (name, merged.map_or_else(|| schema.clone(), RefOr::from))
        });
        let components = ComponentsBuilder::new()
            .schemas_from_iter(schemas)
            .security_scheme("user", SecurityScheme::Http(basic))
            .security_scheme("administrator", SecurityScheme::Http(bearer));
        let login = |scheme| SecurityRequirement::new(scheme, Vec::<String>::new());
        let anonymous = SecurityRequirement::default();
        OpenApiBuilder::new()
            .info(info)
            .paths(self.paths)
            .components(Some(components.build()))
            .security(Some([anonymous, login("user"), login("administrator")]))
            .build()
    }
}

/// Derives an ID such as `getSessionsById` for `GET /v1/sessions/{id}`. Generated clients name their methods after it, so
/// the rule must not change.
fn operation_id(method: &HttpMethod, path: &str) -> String {
    let method = serde_json::to_value(method).unwrap_or_default();
    let mut id = method.as_str().unwrap_or_default().to_owned();
    let route = path.trim_start_matches("/v1").replace('{', "by/");
    for word in route.split(|c: char| !c.is_ascii_alphanumeric()) {
        let mut letters = word.chars();
        id.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        id.extend(letters);
    }
    id
}

/// Merges the parts of a struct with `#[serde(flatten)]` fields into one object. `None` for any other schema.
///
/// utoipa describes a flattened `Option<T>` as "`T` or null", which no object without the keys of `T` satisfies. Here those
/// keys become optional instead.
fn merge_flattened(schema: &RefOr<Schema>, schemas: &Schemas) -> Option<Schema> {
    fn add(merged: &mut Object, part: &RefOr<Schema>, is_optional: bool, schemas: &Schemas) {
        match part {
            RefOr::Ref(reference) => {
                let name = reference
                    .ref_location
                    .rsplit('/')
                    .next()
                    .unwrap_or_default();
                add(merged, &schemas[name], is_optional, schemas);
            }
            RefOr::T(Schema::AllOf(all)) => {
                (all.items.iter()).for_each(|part| add(merged, part, is_optional, schemas));
            }
            RefOr::T(Schema::OneOf(one)) => {
                (one.items.iter()).for_each(|part| add(merged, part, true, schemas));
            }
            RefOr::T(Schema::Object(object)) => {
                merged.properties.extend(object.properties.clone());
                if !is_optional {
                    merged.required.extend(object.required.iter().cloned());
                }
            }
            RefOr::T(_) => unreachable!("only structs are flattened"),
        }
    }

    let RefOr::T(Schema::AllOf(all)) = schema else {
        return None;
    };
    let mut merged = ObjectBuilder::new()
        .description(all.description.clone())
        .build();
    add(&mut merged, schema, false, schemas);
    Some(Schema::Object(merged))
}

pub(super) fn operation(summary: &str) -> OperationBuilder {
    OperationBuilder::new().summary(Some(summary))
}

pub(super) fn response(description: &str) -> ResponseBuilder {
    ResponseBuilder::new().description(description)
}

pub(super) fn body(media_type: &str, schema: impl Into<RefOr<Schema>>) -> RequestBodyBuilder {
    RequestBodyBuilder::new().content(media_type, Content::new(Some(schema)))
}

/// An optional query parameter.
pub(super) fn query(
    name: &str,
    schema: impl Into<RefOr<Schema>>,
    description: &str,
) -> ParameterBuilder {
    ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Query)
        .required(Required::False)
        .schema(Some(schema))
        .description(Some(description))
}

pub(super) fn header(name: &str, description: &str) -> ParameterBuilder {
    query(name, string(), description).parameter_in(ParameterIn::Header)
}

pub(super) fn path_segment(
    name: &str,
    schema: ObjectBuilder,
    description: &str,
) -> ParameterBuilder {
    let parameter = query(name, schema, description);
    parameter
        .parameter_in(ParameterIn::Path)
        .required(Required::True)
}

pub(super) fn string() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

pub(super) fn matching(pattern: &str) -> ObjectBuilder {
    string().pattern(Some(pattern))
}

pub(super) fn one_of(values: &[&str]) -> ObjectBuilder {
    string().enum_values(Some(values.iter().copied()))
}

pub(super) fn boolean() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::Boolean)
}

pub(super) fn integer(min: i64, max: Option<i64>) -> ObjectBuilder {
    let integer = ObjectBuilder::new().schema_type(Type::Integer);
    integer.minimum(Some(min)).maximum(max)
}
