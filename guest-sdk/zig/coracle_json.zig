//! A stricter variant of `std.json`: values that would not round-trip are refused, integers are never rounded, and
//! errors include a path. A type's own `jsonStringify` or `jsonParse` takes precedence.

const std = @import("std");
const Allocator = std.mem.Allocator;
const Writer = std.Io.Writer;

pub fn List(comptime T: type) type {
    return struct {
        list: std.ArrayList(T) = .empty,

        pub fn jsonStringify(self: @This(), json: anytype) !void {
            try json.write(self.list.items);
        }

        pub fn jsonParse(allocator: std.mem.Allocator, source: anytype, options: std.json.ParseOptions) !@This() {
            return .{ .list = .fromOwnedSlice(try std.json.innerParse([]T, allocator, source, options)) };
        }
    };
}

fn isList(comptime T: type) bool {
    if (!@hasField(T, "list")) return false;
    const Inner = @FieldType(T, "list");
    return @typeInfo(Inner) == .@"struct" and @hasDecl(Inner, "Slice") and T == List(std.meta.Elem(Inner.Slice));
}

fn isMap(comptime T: type) bool {
    if (!@hasField(T, "map")) return false;
    const Inner = @FieldType(T, "map");
    return @typeInfo(Inner) == .@"struct" and @hasDecl(Inner, "KV") and T == std.json.ArrayHashMap(@FieldType(Inner.KV, "value"));
}

/// The path of the value that caused the last error. Each level prepends its segment if it fits.
pub var path: struct {
    bytes: [256]u8 = undefined,
    start: usize = 256,

    fn prepend(self: *@This(), comptime step: []const u8, argument: anytype) void {
        const len = std.fmt.count(step, .{argument});
        if (len > self.start) return;
        self.start -= len;
        _ = std.fmt.bufPrint(self.bytes[self.start..][0..len], step, .{argument}) catch unreachable;
    }

    /// Writes the segments as JSON array items: a string for each name, and null for each index.
    pub fn formatSteps(self: @This(), writer: *Writer) Writer.Error!void {
        var rest: []const u8 = self.bytes[self.start..];
        while (rest.len > 0) {
            const end = std.mem.findAnyPos(u8, rest, 1, ".[") orelse rest.len;
            if (rest[0] == '.') try std.json.Stringify.encodeJsonString(rest[1..end], .{}, writer) else try writer.writeAll("null");
            rest = rest[end..];
            if (rest.len > 0) try writer.writeByte(',');
        }
    }

    pub fn format(self: @This(), writer: *Writer) Writer.Error!void {
        const segments = std.mem.trimStart(u8, self.bytes[self.start..], ".");
        if (segments.len > 0) try writer.print(" at `{s}`", .{segments});
    }
} = .{};

pub fn writeAnswer(writer: *Writer, value: anytype) !void {
    var saver: Saver = .{ .writer = writer, .allocator = null };
    try saver.write(value);
}

/// Rewrites JSON with sorted keys. These bytes identify a timer, even after an upgrade to another language.
pub fn writeCanonical(arena: Allocator, writer: *Writer, text: []const u8) !void {
    var value = try std.json.parseFromSliceLeaky(std.json.Value, arena, text, .{ .parse_numbers = false });
    sortKeys(&value);
    try writeAnswer(writer, value);
}

fn sortKeys(value: *std.json.Value) void {
    const Order = struct {
        keys: []const []const u8,

        pub fn lessThan(order: @This(), a: usize, b: usize) bool {
            return std.mem.lessThan(u8, order.keys[a], order.keys[b]);
        }
    };
    switch (value.*) {
        .array => |array| for (array.items) |*item| sortKeys(item),
        .object => |*object| {
            object.sortUnstable(Order{ .keys = object.keys() });
            for (object.values()) |*item| sortKeys(item);
        },
        else => {},
    }
}

/// Writes the state. Returns null on success, or the reason why the state could not be restored exactly.
pub fn writeState(allocator: Allocator, writer: *Writer, state: anytype) !?[]const u8 {
    path = .{};
    var saver: Saver = .{ .writer = writer, .allocator = allocator };
    defer saver.seen.deinit(allocator);
    saver.write(state) catch |err| return if (err == error.Unfaithful) saver.problem else err;
    return null;
}

const Saver = struct {
    writer: *Writer,
    /// Set only when writing a state. Replies are not checked for lossless encoding.
    allocator: ?Allocator,
    /// The address and size of each mutable value reached through a pointer, used to detect aliasing.
    seen: std.AutoHashMapUnmanaged([2]usize, void) = .empty,
    problem: []const u8 = "",

    const Error = error{ Unfaithful, OutOfMemory, WriteFailed };

    /// Fails when writing a state. A reply may be lossy, so writing a reply continues.
    fn refuseIfState(saver: *Saver, problem: []const u8) Error!void {
        saver.problem = problem;
        if (saver.allocator != null) return error.Unfaithful;
    }

    fn write(saver: *Saver, value: anytype) Error!void {
        const T = @TypeOf(value);
        if (T == std.json.Value) return saver.writeJsonValue(value);
        switch (@typeInfo(T)) {
            .float => {
                if (std.math.isNan(value)) return saver.write("NaN");
                if (std.math.isInf(value)) return saver.write(if (value > 0) "Infinity" else "-Infinity");
            },
            .optional => {
                const some = value orelse return saver.writer.writeAll("null");
                if (isNull(some)) try saver.refuseIfState("an optional that holds a null optional would be restored as null");
                return saver.write(some);
            },
            .array => |info| if (info.child != u8) return saver.items(&value),
            .vector => |info| return saver.write(@as([info.len]info.child, value)),
            .pointer => |info| if (info.size == .one) {
                if (!info.attrs.@"const") try saver.recordPointer(@intFromPtr(value), @sizeOf(info.child));
                if (@typeInfo(info.child) != .array) return saver.write(value.*);
                if (std.meta.Elem(info.child) != u8) return saver.items(value);
            } else if (info.size == .slice and info.child != u8) {
                if (!info.attrs.@"const") try saver.recordPointer(@intFromPtr(value.ptr), @sizeOf(info.child) * value.len);
                return saver.items(value);
            },
            .@"union" => if (comptime !std.meta.hasFn(T, "jsonStringify")) switch (value) {
                inline else => |content, tag| {
                    try saver.member(true, @tagName(tag), if (@TypeOf(content) == void) struct {}{} else content);
                    return saver.writer.writeByte('}');
                },
            },
            .@"struct" => |info| {
                if (comptime isList(T)) return saver.items(value.list.items);
                if (comptime isMap(T)) return saver.members(value.map);
                if (comptime !std.meta.hasFn(T, "jsonStringify")) {
                    comptime var count = 0;
                    inline for (info.field_names, info.field_types) |name, Field| {
                        if (Field == void) continue;
                        const field = @field(value, name);
                        try if (info.is_tuple) saver.item(count, field) else saver.member(count == 0, name, field);
                        count += 1;
                    }
                    return saver.writer.writeAll((if (info.is_tuple) "[]" else "{}")[@intFromBool(count > 0)..]);
                }
            },
            else => {},
        }
        return std.json.Stringify.value(value, .{}, saver.writer);
    }

    fn isNull(value: anytype) bool {
        return switch (@typeInfo(@TypeOf(value))) {
            .optional => value == null,
            .pointer => |info| info.size == .one and isNull(value.*),
            else => @TypeOf(value) == std.json.Value and value == .null,
        };
    }

    fn recordPointer(saver: *Saver, address: usize, size: usize) Error!void {
        const allocator = saver.allocator orelse return;
        if (size > 0 and try saver.seen.fetchPut(allocator, .{ address, size }, {}) != null) {
            try saver.refuseIfState("the object is referenced twice, and would be restored as two copies. Store it once, and refer to it by key");
        }
    }

    fn writeJsonValue(saver: *Saver, value: std.json.Value) Error!void {
        switch (value) {
            .array => |array| return saver.items(array.items),
            .object => |object| return saver.members(object),
            .string => |text| if (!std.unicode.utf8ValidateSlice(text)) try saver.refuseIfState("a string in a std.json.Value must be UTF-8"),
            .float => |number| if (!std.math.isFinite(number)) {
                try saver.refuseIfState("a number in a std.json.Value must be finite");
                return saver.write(number);
            } else if (saver.allocator != null and @floor(number) == number) {
                // Without a decimal point, the number would be restored as an integer.
                return saver.writer.print("{d}.0", .{number});
            },
            else => {},
        }
        return std.json.Stringify.value(value, .{}, saver.writer);
    }

    fn items(saver: *Saver, list: anytype) Error!void {
        for (list, 0..) |value, index| try saver.item(index, value);
        try saver.writer.writeAll(if (list.len == 0) "[]" else "]");
    }

    fn item(saver: *Saver, index: usize, value: anytype) Error!void {
        errdefer path.prepend("[{d}]", index);
        try saver.writer.writeByte(if (index == 0) '[' else ',');
        try saver.write(value);
    }

    fn members(saver: *Saver, map: anytype) Error!void {
        for (map.keys(), map.values(), 0..) |key, value, index| {
            if (!std.unicode.utf8ValidateSlice(key)) try saver.refuseIfState("a key is not UTF-8");
            try saver.member(index == 0, key, value);
        }
        try saver.writer.writeAll(if (map.count() == 0) "{}" else "}");
    }

    fn member(saver: *Saver, is_first: bool, name: []const u8, value: anytype) Error!void {
        errdefer path.prepend(".{s}", name);
        try saver.writer.writeByte(if (is_first) '{' else ',');
        try std.json.Stringify.encodeJsonString(name, .{}, saver.writer);
        try saver.writer.writeByte(':');
        try saver.write(value);
    }
};

pub const Kind = enum { command, state };

/// Parses a command with a nesting limit. The standard library can read values that are too deep for it to write, and
/// such a value in the state would make snapshots impossible.
pub fn readCommand(comptime T: type, arena: Allocator, input: []const u8) !T {
    const max_depth = 128;
    path = .{};
    if (std.mem.countScalar(u8, input, '[') + std.mem.countScalar(u8, input, '{') > max_depth) {
        var scanner: std.json.Scanner = .initCompleteInput(arena, input);
        while (try scanner.next() != .end_of_document) if (scanner.stackHeight() > max_depth) return error.TooDeep;
    }
    var scanner: std.json.Scanner = .initCompleteInput(arena, input);
    defer scanner.deinit();
    return readAll(T, .command, arena, &scanner);
}

/// Parses the entire input of a `std.json.Scanner` or `std.json.Reader`.
pub fn readAll(comptime T: type, comptime kind: Kind, allocator: Allocator, source: anytype) !T {
    path = .{};
    const loader: Loader(kind, @TypeOf(source)) = .{ .allocator = allocator, .source = source };
    const value = try loader.read(T);
    try loader.expect(.end_of_document);
    return value;
}

fn Loader(comptime kind: Kind, comptime Source: type) type {
    return struct {
        allocator: Allocator,
        source: Source,

        const Self = @This();
        const Error = std.json.ParseError(std.meta.Child(Source)) || error{InexactNumber};
        const options: std.json.ParseOptions = .{
            .max_value_len = std.math.maxInt(usize),
            .allocate = if (kind == .state) .alloc_always else .alloc_if_needed,
        };

        fn read(self: Self, comptime T: type) Error!T {
            switch (@typeInfo(T)) {
                .float => return self.float(T),
                .optional => |info| return if (try self.take(.null)) null else try self.read(info.child),
                .array => |info| if (info.child != u8) return self.readFixedLength(T),
                .vector => |info| return try self.readFixedLength([info.len]info.child),
                .pointer => |info| if (info.size == .one) {
                    const object = try self.allocator.create(info.child);
                    object.* = try self.read(info.child);
                    return object;
                } else if (info.size == .slice and info.child != u8 and comptime info.sentinel() == null) {
                    return self.slice(info.child);
                },
                .@"union" => if (comptime !std.meta.hasFn(T, "jsonParse")) return self.variant(T),
                .@"struct" => |info| {
                    if (info.is_tuple) return self.readFixedLength(T);
                    if (comptime isList(T)) return .{ .list = .fromOwnedSlice(try self.slice(std.meta.Elem(@FieldType(T, "list").Slice))) };
                    if (comptime isMap(T)) return self.map(T);
                    if (comptime !std.meta.hasFn(T, "jsonParse")) return self.fields(T);
                },
                else => {},
            }
            return std.json.innerParse(T, self.allocator, self.source, options);
        }

        fn take(self: Self, token: std.json.TokenType) Error!bool {
            if (try self.source.peekNextTokenType() != token) return false;
            _ = try self.source.next();
            return true;
        }

        fn expect(self: Self, token: std.json.TokenType) Error!void {
            if (!try self.take(token)) return error.UnexpectedToken;
        }

        /// Reads a string or number token. The bytes are valid until `free` if they were allocated, and otherwise until
        /// the next token.
        fn text(self: Self, when: std.json.AllocWhen) Error!struct { bytes: []const u8, is_allocated: bool } {
            return switch (try self.source.nextAllocMax(self.allocator, when, options.max_value_len.?)) {
                .string, .number => |bytes| .{ .bytes = bytes, .is_allocated = false },
                .allocated_string, .allocated_number => |bytes| .{ .bytes = bytes, .is_allocated = true },
                else => error.UnexpectedToken,
            };
        }

        fn free(self: Self, found: anytype) void {
            if (found.is_allocated) self.allocator.free(found.bytes);
        }

        fn float(self: Self, comptime T: type) Error!T {
            const digits = try self.text(.alloc_if_needed);
            defer self.free(digits);
            const number = try std.fmt.parseFloat(T, digits.bytes);
            return if (isExact(number, digits.bytes, kind)) number else error.InexactNumber;
        }

        /// Reads an array or a tuple.
        fn readFixedLength(self: Self, comptime T: type) Error!T {
            var all: T = undefined;
            try self.expect(.array_begin);
            switch (@typeInfo(T)) {
                .array => |info| for (&all, 0..) |*one, index| {
                    one.* = try self.item(info.child, index);
                },
                else => |info| inline for (info.@"struct".field_types, 0..) |Field, index| {
                    all[index] = try self.item(Field, index);
                },
            }
            try self.expect(.array_end);
            return all;
        }

        fn slice(self: Self, comptime T: type) Error![]T {
            // A byte slice may be encoded as a string.
            if (T == u8) return std.json.innerParse([]u8, self.allocator, self.source, options);
            var list: std.ArrayList(T) = .empty;
            try self.expect(.array_begin);
            while (!try self.take(.array_end)) try list.append(self.allocator, try self.item(T, list.items.len));
            return list.toOwnedSlice(self.allocator);
        }

        fn item(self: Self, comptime T: type, index: usize) Error!T {
            errdefer path.prepend("[{d}]", index);
            return try self.read(T);
        }

        fn member(self: Self, comptime T: type, name: []const u8) Error!T {
            errdefer path.prepend(".{s}", name);
            if (T != void) return try self.read(T);
            _ = try self.read(struct {});
        }

        fn map(self: Self, comptime T: type) Error!T {
            var all: T = .{};
            try self.expect(.object_begin);
            while (!try self.take(.object_end)) {
                const key = (try self.text(options.allocate.?)).bytes;
                const entry = try all.map.getOrPut(self.allocator, key);
                if (entry.found_existing) return error.DuplicateField;
                entry.value_ptr.* = try self.member(@TypeOf(entry.value_ptr.*), key);
            }
            return all;
        }

        /// Reads a field name, and returns its index in `names`.
        fn readFieldIndex(self: Self, comptime names: []const [:0]const u8) Error!usize {
            const name = try self.text(.alloc_if_needed);
            defer self.free(name);
            inline for (names, 0..) |field, index| if (std.mem.eql(u8, field, name.bytes)) return index;
            path.prepend(".{s}", name.bytes);
            return error.UnknownField;
        }

        fn variant(self: Self, comptime T: type) Error!T {
            const info = @typeInfo(T).@"union";
            if (info.tag_type == null) @compileError("a union needs a tag: " ++ @typeName(T));
            try self.expect(.object_begin);
            const found = try self.readFieldIndex(info.field_names);
            inline for (info.field_names, info.field_types, 0..) |name, Field, index| if (index == found) {
                const value = @unionInit(T, name, try self.member(Field, name));
                try self.expect(.object_end);
                return value;
            };
            unreachable;
        }

        fn fields(self: Self, comptime T: type) Error!T {
            const info = @typeInfo(T).@"struct";
            var all: T = undefined;
            var seen: [info.field_names.len]bool = @splat(false);
            try self.expect(.object_begin);
            while (!try self.take(.object_end)) {
                const found = try self.readFieldIndex(info.field_names);
                inline for (info.field_names, info.field_types, 0..) |name, Field, index| if (index == found) {
                    if (seen[index]) return error.DuplicateField;
                    @field(all, name) = try self.member(Field, name);
                    seen[index] = true;
                };
            }
            inline for (info.field_names, info.field_types, info.field_attrs, 0..) |name, Field, attributes, index| if (!seen[index]) {
                errdefer path.prepend(".{s}", name);
                @field(all, name) = attributes.defaultValue(Field) orelse return error.MissingField;
            };
            return all;
        }
    };
}

/// Returns whether `number`, which was parsed from `digits`, is precise enough to accept.
///
/// An integer must not lose digits. A fraction in a command may be rounded. A fraction in a saved state must keep its
/// precision, which it could lose if an upgrade changed the field from f64 to a narrower type.
fn isExact(number: anytype, digits: []const u8, kind: Kind) bool {
    const T = @TypeOf(number);
    const unsigned_digits = std.mem.trimStart(u8, digits, "-+");
    if (!std.ascii.isDigit(unsigned_digits[0])) return true;
    if (!std.math.isFinite(number)) return false;
    const is_whole = std.mem.findAny(u8, unsigned_digits, ".eE") == null;
    if (is_whole and @abs(number) < 1 << std.math.floatFractionalBits(T) + 1) return true;
    if (is_whole and @abs(@as(f128, number)) < 0x1p127) {
        if (@as(u128, @intFromFloat(@abs(number))) == std.fmt.parseInt(u128, unsigned_digits, 10) catch 0) return true;
    }
    if (kind == .command) return !is_whole;
    if (!is_whole and @bitSizeOf(T) >= 64) return true;
    // A saved state contains the shortest digits that identify the float or its f64 value, possibly padded with zeros.
    var buffer: [std.fmt.float.bufferSize(.decimal, f64)]u8 = undefined;
    const wide: f64 = @floatCast(number);
    if (!is_whole and wide == std.fmt.parseFloat(f64, digits) catch 0) return true;
    if (std.mem.eql(u8, digits, std.fmt.bufPrint(&buffer, "{d}", .{wide}) catch "")) return true;
    const formatted = std.fmt.bufPrint(&buffer, "{d}", .{number}) catch return false;
    if (is_whole) return std.mem.eql(u8, digits, formatted);
    return (std.fmt.parseFloat(f64, formatted) catch 0) == std.fmt.parseFloat(f64, digits) catch 0;
}
