//! The protobuf messages that are decoded: field numbers, JSON names and types.
//!
//! The numbers are those of the `generated.proto` files in `k8s.io/api` and `k8s.io/apimachinery`.
//! Kubernetes never reuses one. The kinds are those that are served and have a `kubectl create`
//! subcommand, and `DeleteOptions`.

use Type::{Bool, Bytes, Ignored, IntOrString, List, Map, Number, OmitZero, Text, Time};

/// The fields of a message: number, JSON name and type.
pub(super) type Message = &'static [(u32, &'static str, Type)];

/// How a field is decoded.
pub(super) enum Type {
    Text,
    /// Base64 in JSON.
    Bytes,
    Number,
    Bool,
    Time,
    IntOrString,
    /// The store ignores it in JSON too.
    Ignored,
    /// Not a pointer in Go: the zero value is encoded, and means that the field is not set.
    OmitZero(&'static Type),
    List(&'static Type),
    /// A map, given by the message of one entry.
    Map(Message),
    Message(Message),
}

const TEXT: Type = OmitZero(&Text);
const NUMBER: Type = OmitZero(&Number);
const TEXTS: Type = List(&Text);
const TEXT_MAP: Type = Map(&[(1, "key", Text), (2, "value", Text)]);
const BYTES_MAP: Type = Map(&[(1, "key", Text), (2, "value", Bytes)]);

pub(super) const ENVELOPE_TYPE: u32 = 1;
pub(super) const ENVELOPE_RAW: u32 = 2;
pub(super) const TYPE_META: Message = &[(1, "apiVersion", TEXT), (2, "kind", TEXT)];
pub(super) const TIME: Message = &[(1, "seconds", Number), (2, "nanos", Ignored)];
pub(super) const INT_OR_STRING: Message =
    &[(1, "isString", Bool), (2, "int", Number), (3, "string", Text)];

pub(super) const KINDS: &[(&str, Message)] = &[
    ("ConfigMap", CONFIG_MAP),
    ("DeleteOptions", DELETE_OPTIONS),
    ("Namespace", NAMESPACE),
    ("PodDisruptionBudget", POD_DISRUPTION_BUDGET),
    ("Secret", SECRET),
    ("Service", SERVICE),
    ("ServiceAccount", SERVICE_ACCOUNT),
];

const METADATA: Type = Type::Message(&[
    (1, "name", TEXT),
    (2, "generateName", TEXT),
    (3, "namespace", TEXT),
    (5, "uid", TEXT),
    (6, "resourceVersion", TEXT),
    (7, "generation", NUMBER),
    (8, "creationTimestamp", Time),
    (9, "deletionTimestamp", Time),
    (10, "deletionGracePeriodSeconds", Number),
    (11, "labels", TEXT_MAP),
    (12, "annotations", TEXT_MAP),
    (13, "ownerReferences", List(&OWNER_REFERENCE)),
    (14, "finalizers", TEXTS),
    (17, "managedFields", Ignored),
]);

const OWNER_REFERENCE: Type = Type::Message(&[
    (1, "kind", TEXT),
    (3, "name", TEXT),
    (4, "uid", TEXT),
    (5, "apiVersion", TEXT),
    (6, "controller", Bool),
    (7, "blockOwnerDeletion", Bool),
]);

/// A status that may only be empty, as it is in a new object.
const NO_STATUS: Type = Type::Message(&[]);

const CONFIG_MAP: Message = &[
    (1, "metadata", METADATA),
    (2, "data", TEXT_MAP),
    (3, "binaryData", BYTES_MAP),
    (4, "immutable", Bool),
];

const SECRET: Message = &[
    (1, "metadata", METADATA),
    (2, "data", BYTES_MAP),
    (3, "type", TEXT),
    (4, "stringData", TEXT_MAP),
    (5, "immutable", Bool),
];

const NAMESPACE: Message = &[
    (1, "metadata", METADATA),
    (2, "spec", Type::Message(&[(1, "finalizers", TEXTS)])),
    (3, "status", Type::Message(&[(1, "phase", TEXT)])),
];

const SERVICE_ACCOUNT: Message = &[
    (1, "metadata", METADATA),
    (3, "imagePullSecrets", List(&Type::Message(&[(1, "name", TEXT)]))),
    (4, "automountServiceAccountToken", Bool),
];

const SERVICE: Message =
    &[(1, "metadata", METADATA), (2, "spec", SERVICE_SPEC), (3, "status", NO_STATUS)];

const SERVICE_SPEC: Type = Type::Message(&[
    (1, "ports", List(&SERVICE_PORT)),
    (2, "selector", TEXT_MAP),
    (3, "clusterIP", TEXT),
    (4, "type", TEXT),
    (5, "externalIPs", TEXTS),
    (7, "sessionAffinity", TEXT),
    (8, "loadBalancerIP", TEXT),
    (9, "loadBalancerSourceRanges", TEXTS),
    (10, "externalName", TEXT),
    (11, "externalTrafficPolicy", TEXT),
    (12, "healthCheckNodePort", NUMBER),
    (13, "publishNotReadyAddresses", OmitZero(&Bool)),
    (17, "ipFamilyPolicy", Text),
    (18, "clusterIPs", TEXTS),
    (19, "ipFamilies", TEXTS),
    (20, "allocateLoadBalancerNodePorts", Bool),
    (21, "loadBalancerClass", Text),
    (22, "internalTrafficPolicy", Text),
    (23, "trafficDistribution", Text),
]);

const SERVICE_PORT: Type = Type::Message(&[
    (1, "name", TEXT),
    (2, "protocol", TEXT),
    (3, "port", Number),
    (4, "targetPort", OmitZero(&IntOrString)),
    (5, "nodePort", NUMBER),
    (6, "appProtocol", Text),
]);

const POD_DISRUPTION_BUDGET: Message =
    &[(1, "metadata", METADATA), (2, "spec", BUDGET_SPEC), (3, "status", NO_STATUS)];

const BUDGET_SPEC: Type = Type::Message(&[
    (1, "minAvailable", IntOrString),
    (2, "selector", LABEL_SELECTOR),
    (3, "maxUnavailable", IntOrString),
    (4, "unhealthyPodEvictionPolicy", Text),
]);

const LABEL_SELECTOR: Type =
    Type::Message(&[(1, "matchLabels", TEXT_MAP), (2, "matchExpressions", List(&REQUIREMENT))]);

const REQUIREMENT: Type =
    Type::Message(&[(1, "key", TEXT), (2, "operator", TEXT), (3, "values", TEXTS)]);

const DELETE_OPTIONS: Message = &[
    (1, "gracePeriodSeconds", Number),
    (2, "preconditions", Type::Message(&[(1, "uid", Text), (2, "resourceVersion", Text)])),
    (4, "propagationPolicy", Text),
    (5, "dryRun", TEXTS),
];
