//! Collects a machine's methods, and generates the schema that describes them to the host (docs/reference/contract.md).

const std = @import("std");
const json = @import("coracle_json.zig");
const Writer = std.Io.Writer;

pub const Kind = enum { command, query, timer };

pub const Method = struct {
    /// The name in the schema, such as `on_start` for the function `onStart`.
    name: []const u8,
    function: []const u8,
    kind: Kind,

    pub fn isReached(method: Method, from: Kind) bool {
        return method.kind == from or (from == .timer and method.kind == .command);
    }
};

/// The declarations that list methods.
const lists = .{ .{ "commands", Kind.command }, .{ "queries", Kind.query }, .{ "timers", Kind.timer } };

/// The lifecycle functions that only the host calls, with their names in the schema.
const hooks = .{ .{ "onStart", "on_start" }, .{ "onMembers", "on_members" } };

pub fn hasMethods(comptime T: type) bool {
    if (@typeInfo(T) != .@"struct") return false;
    inline for (lists) |list| if (@hasDecl(T, list[0])) return true;
    return false;
}

/// Returns all methods of `Machine`. Must be called at compile time.
pub fn methods(comptime Machine: type) []const Method {
    @setEvalBranchQuota(100_000);
    if (@hasDecl(Machine, "checks_first")) @compileError("`checks_first` no longer exists, because every refusal is undone: delete it, or run `coracle sdk update`");
    var all: []const Method = &.{};
    for (lists) |list| if (@hasDecl(Machine, list[0])) for (@field(Machine, list[0])) |literal| {
        const name = @tagName(literal);
        if (!std.meta.hasFn(Machine, name)) @compileError("`" ++ list[0] ++ "` names " ++ name ++ ": add `pub fn " ++ name ++ "`");
        for (hooks) |hook| if (std.mem.eql(u8, name, hook[0])) @compileError("only the host calls " ++ name ++ ": remove it from `" ++ list[0] ++ "`");
        all = all ++ .{Method{ .name = name, .function = name, .kind = list[1] }};
    };
    for (hooks) |hook| if (std.meta.hasFn(Machine, hook[0])) {
        all = all ++ .{Method{ .name = hook[1], .function = hook[0], .kind = .timer }};
    };
    return all;
}

pub fn Arguments(comptime function: anytype) type {
    const types = @typeInfo(@TypeOf(function)).@"fn".param_types;
    if (types.len == 1) return struct {};
    if (types.len == 2 and @typeInfo(types[1].?) == .@"struct" and !@typeInfo(types[1].?).@"struct".is_tuple) return types[1].?;
    @compileError("a method takes the machine and at most one struct of named arguments: " ++ @typeName(@TypeOf(function)));
}

pub fn Result(comptime function: anytype) type {
    const T = @typeInfo(@TypeOf(function)).@"fn".return_type.?;
    return if (@typeInfo(T) == .error_union) @typeInfo(T).error_union.payload else T;
}

pub fn write(comptime Machine: type, writer: *Writer) !void {
    try writer.writeAll("{\"methods\":[");
    inline for (comptime methods(Machine), 0..) |method, index| {
        const function = @field(Machine, method.function);
        if (index > 0) try writer.writeByte(',');
        try writer.print("{{\"name\":\"{s}\",\"kind\":\"{t}\"", .{ method.name, method.kind });
        if (comptime !std.meta.hasFn(Arguments(function), "jsonParse")) {
            const info = @typeInfo(Arguments(function)).@"struct";
            try writer.writeAll(",\"params\":[");
            inline for (info.field_names, info.field_types, info.field_attrs, 0..) |name, Field, attributes, at| {
                const is_optional = comptime attributes.defaultValue(Field) != null;
                if (at > 0) try writer.writeByte(',');
                try writer.print("{{\"name\":\"{s}\",\"optional\":{},\"type\":{s}", .{ name, is_optional, comptime schemaOf(Field) });
                // The host uses defaults only to compare timers, which cannot call a query.
                if (comptime is_optional and method.kind != .query and isScalar(Field)) {
                    try writer.writeAll(",\"default\":");
                    try json.writeAnswer(writer, comptime attributes.defaultValue(Field).?);
                }
                try writer.writeByte('}');
            }
            try writer.writeByte(']');
        }
        try writer.print(",\"result\":{s}}}", .{comptime schemaOf(Result(function))});
    }
    try writer.writeAll("],\"timers_by_value\":true}");
}

/// Returns true for a bool, a number, an enum or a string, each of which may be optional.
fn isScalar(comptime T: type) bool {
    return switch (@typeInfo(T)) {
        .bool, .int, .float, .@"enum" => true,
        .optional => |info| isScalar(info.child),
        else => T == []const u8,
    };
}

/// Returns the JSON Schema of a simple type. Other types get an empty schema, so only the plugin validates them.
fn schemaOf(comptime T: type) []const u8 {
    return switch (@typeInfo(T)) {
        .void => "{\"type\":\"null\"}",
        .bool => "{\"type\":\"boolean\"}",
        .int => |info| if (info.bits <= 64) "{\"type\":\"integer\"}" else "{}",
        .float => "{\"type\":\"number\"}",
        .optional => |info| "{\"anyOf\":[" ++ schemaOf(info.child) ++ ",{\"type\":\"null\"}]}",
        .pointer => |info| if (info.size != .slice)
            "{}"
        else if (info.child == u8)
            "{\"type\":\"string\"}"
        else
            "{\"type\":\"array\",\"items\":" ++ schemaOf(info.child) ++ "}",
        else => "{}",
    };
}
