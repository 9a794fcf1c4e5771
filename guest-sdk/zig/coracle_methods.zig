//! A machine with named methods: its calls, events, timers and messages (docs/reference/contract.md).

const std = @import("std");
const json = @import("coracle_json.zig");
const schema = @import("coracle_schema.zig");
const Writer = std.Io.Writer;

const max_topic_bytes = 256;

/// The maximum number of bytes of an invalid name that an error message quotes.
const max_shown_bytes = 128;

const Status = enum(u8) { ok, refused, not_yet, bad_call };
const Effect = enum(u8) { emit = 0, cancel = 2, send = 3, add = 4 };
const AnswersTaken = enum(u8) { none, bounced, all };

/// The answer to a message. Its strings and result are valid until the call ends.
pub const Answer = struct {
    link: []const u8 = "",
    id: []const u8 = "",
    outcome: enum { ok, refused, failed, unknown } = .unknown,
    result: std.json.Value = .null,
    reason: []const u8 = "",
    status: u16 = 0,
    body: []const u8 = "",
    truncated: bool = false,

    /// Parses leniently, so that neither a field from a newer host nor a duplicate key prevents the callback from
    /// running.
    pub fn jsonParse(allocator: std.mem.Allocator, source: anytype, options: std.json.ParseOptions) !Answer {
        var lenient = options;
        lenient.ignore_unknown_fields = true;
        lenient.duplicate_field_behavior = .use_last;
        const value = try std.json.innerParse(std.json.Value, allocator, source, lenient);
        return std.json.innerParseFromValue(Answer, allocator, value, lenient);
    }
};

/// The status flag that tells the host to undo the command's changes.
const undo = 128;

const host = struct {
    extern "coracle:fsm/methods@0.1.0" fn declare(schema: [*]const u8, len: usize) void;
    extern "coracle:fsm/methods@0.1.0" fn due() u64;
};

/// The table access state of the running method.
pub const store_use = struct {
    /// Whether a table read is in progress. If so, data from the host is allocated in `answers`.
    pub var is_asking = false;
    /// Holds the results of table reads, and is freed after each method. The call's arena would retain the rows of a
    /// whole batch.
    pub var answers: std.heap.ArenaAllocator = .init(std.heap.wasm_allocator);
};

/// Returns the method dispatcher for `Machine`. `arena` is reset after each call, and `reason` converts a method's
/// error to a message.
pub fn Of(comptime Machine: type, comptime arena: std.mem.Allocator, comptime reason: fn (anyerror) []const u8) type {
    return struct {
        const all = schema.methods(Machine);

        /// The position of the running command in its batch.
        pub var position: u32 = 0;
        /// The encoded effects of the running command, or null outside a command.
        var effects: ?struct { count: u32 = 0, bytes: Writer.Allocating } = null;
        var awaited: []const u8 = "";

        const Outcome = struct { status: Status, text: []const u8, needs_undo: bool = false };

        pub fn declare() !void {
            var text: Writer.Allocating = .init(arena);
            try schema.write(Machine, &text.writer);
            host.declare(text.written().ptr, text.written().len);
        }

        pub fn apply(machine: *Machine, frame: []const u8, out: *Writer.Allocating) !void {
            var commands: std.Io.Reader = .fixed(frame);
            const count = try commands.takeInt(u32, .little);
            const from: schema.Kind = if (count == 1 and host.due() != 0) .timer else .command;
            try out.writer.writeInt(u32, count, .little);
            effects = .{ .bytes = .init(arena) };
            defer effects = null;
            defer position = 0;
            while (position < count) : (position += 1) {
                effects.?.count = 0;
                effects.?.bytes.clearRetainingCapacity();
                const outcome = try call(machine, from, try commands.take(try commands.takeInt(u32, .little)));
                try out.writer.writeByte(@backingInt(outcome.status) + @as(u8, if (outcome.needs_undo) undo else 0));
                try writeBytes(&out.writer, outcome.text);
                if (outcome.needs_undo) return std.mem.writeInt(u32, out.written()[0..4], position + 1, .little);
                if (outcome.status != .ok) continue;
                try out.writer.writeInt(u32, effects.?.count, .little);
                try out.writer.writeAll(effects.?.bytes.written());
            }
        }

        /// Runs a query, and returns whether it was refused.
        pub fn query(machine: *Machine, request: []const u8, out: *Writer) !bool {
            const outcome = try call(machine, .query, request);
            // A query result has no status byte, so a prefix identifies the kind of error.
            if (outcome.status == .not_yet) try out.writeAll("\x02not yet: ");
            if (outcome.status == .bad_call) try out.writeAll("\x03bad call: ");
            try out.writeAll(outcome.text);
            return outcome.status != .ok;
        }

        fn call(machine: *Machine, from: schema.Kind, text: []const u8) !Outcome {
            if (!std.unicode.utf8ValidateSlice(text)) return bad("the call is not UTF-8", .{});
            const name, const arguments = std.mem.cutScalar(u8, text, ' ') orelse .{ text, "{}" };
            inline for (all) |method| {
                if (method.isReached(from) and std.mem.eql(u8, name, method.name)) return run(method, machine, arguments);
            }
            var known: Writer.Allocating = .init(arena);
            for (all) |method| if (method.isReached(from)) {
                try known.writer.print("{s}{s}", .{ if (known.written().len > 0) ", " else "", method.name });
            };
            const shown = std.unicode.fmtUtf8(name[0..@min(name.len, max_shown_bytes)]);
            return bad("there is no {t} \"{f}\"; there are {s}", .{ from, shown, if (known.written().len > 0) known.written() else "none" });
        }

        fn run(comptime method: schema.Method, machine: *Machine, text: []const u8) !Outcome {
            const function = @field(Machine, method.function);
            const given = json.readCommand(schema.Arguments(function), arena, text) catch |err| {
                if (err == error.OutOfMemory) return err;
                return bad("{s}: the arguments do not fit: {t}{f}", .{ method.name, err, json.path });
            };
            const arguments = if (@typeInfo(@TypeOf(function)).@"fn".param_types.len == 1) .{machine} else .{ machine, given };
            defer _ = store_use.answers.reset(.free_all);
            // An inlined function would be missing from the stack trace of a panic.
            const result: anyerror!schema.Result(function) = @call(.never_inline, function, arguments);
            const value = result catch |err| {
                const waits = err == error.NotYet and awaited.len > 0;
                defer awaited = "";
                return .{
                    .status = if (waits) .not_yet else .refused,
                    .text = if (waits) awaited else reason(err),
                    .needs_undo = true,
                };
            };
            return .{ .status = .ok, .text = toJson(value) };
        }

        fn bad(comptime format: []const u8, arguments: anytype) !Outcome {
            return .{ .status = .bad_call, .text = try std.fmt.allocPrint(arena, format, arguments) };
        }

        fn toJson(value: anytype) []const u8 {
            if (@TypeOf(value) == void) return "null";
            var text: Writer.Allocating = .init(arena);
            json.writeAnswer(&text.writer, value) catch @panic("out of memory");
            return text.written();
        }

        pub fn wait(topic: []const u8) error{NotYet} {
            checkTopic(topic);
            awaited = arena.dupe(u8, topic) catch @panic("out of memory");
            return error.NotYet;
        }

        pub fn emit(topic: []const u8, data: anytype) void {
            checkTopic(topic);
            add(.emit, null, &.{ topic, toJson(data) });
        }

        /// Sets a timer, or cancels it if `time` is null.
        pub fn timer(time: ?u64, comptime name: @EnumLiteral(), arguments: anytype) void {
            const method = comptime for (all) |entry| {
                if (entry.isReached(.timer) and std.mem.eql(u8, entry.function, @tagName(name))) break entry;
            } else @compileError(@tagName(name) ++ " is in neither `timers` nor `commands`");
            const text = argumentsToJson(arguments);
            _ = json.readCommand(schema.Arguments(@field(Machine, method.function)), arena, text) catch |err| {
                std.debug.panic("a timer cannot call {s}: {t}{f}", .{ method.name, err, json.path });
            };
            add(if (time == null) .cancel else .add, time, &.{encodeCall(method.name, text)});
        }

        /// Records a message. Unless `taken` is `.none`, call `addCallback` next.
        pub fn send(link: []const u8, method: []const u8, arguments: anytype, taken: AnswersTaken) void {
            if (method.len == 0 or std.mem.findScalar(u8, method, ' ') != null) {
                std.debug.panic("\"{s}\" is not a valid method name", .{method});
            }
            const text = argumentsToJson(arguments);
            if (text[0] != '{') {
                std.debug.panic("the message {s} needs its arguments by name: pass a struct", .{method});
            }
            add(.send, null, &.{ link, encodeCall(method, text) });
            effects.?.bytes.writer.writeByte(@backingInt(taken)) catch @panic("out of memory");
        }

        pub fn addCallback(comptime name: @EnumLiteral(), kept: anytype) void {
            const method = comptime for (all) |entry| {
                if (entry.kind == .timer and std.mem.eql(u8, entry.function, @tagName(name))) break entry;
            } else @compileError(@tagName(name) ++ " cannot receive an answer: list it in `timers`");
            const Arguments = schema.Arguments(@field(Machine, method.function));
            if (!@hasField(Arguments, "answer") or @FieldType(Arguments, "answer") != Answer) {
                @compileError(method.function ++ " needs an argument `answer: coracle.Answer`");
            }
            if (@hasField(@TypeOf(kept), "answer")) @compileError("omit `answer`: the host passes it to " ++ method.function);
            const text = argumentsToJson(kept);
            const whole = std.mem.concat(arena, u8, &.{ "{\"answer\":{}", if (text.len > 2) "," else "", text[1..] }) catch @panic("out of memory");
            _ = json.readCommand(Arguments, arena, whole) catch |err| {
                std.debug.panic("invalid arguments for the callback {s}: {t}{f}", .{ method.name, err, json.path });
            };
            writeBytes(&effects.?.bytes.writer, encodeCall(method.name, text)) catch @panic("out of memory");
        }

        fn argumentsToJson(arguments: anytype) []const u8 {
            return if (@TypeOf(arguments) == @TypeOf(.{})) "{}" else toJson(arguments);
        }

        fn encodeCall(name: []const u8, arguments: []const u8) []const u8 {
            var command: Writer.Allocating = .init(arena);
            command.writer.print("{s} ", .{name}) catch @panic("out of memory");
            json.writeCanonical(arena, &command.writer, arguments) catch @panic("out of memory");
            return command.written();
        }

        pub fn due() ?u64 {
            const time = if (effects == null) 0 else host.due();
            return if (time == 0) null else time;
        }

        fn add(effect: Effect, time: ?u64, parts: []const []const u8) void {
            if (effects == null) {
                @panic("only a command or a timer can use events, timers and messages. For initialization, use onStart");
            }
            effects.?.count += 1;
            const writer = &effects.?.bytes.writer;
            writer.writeByte(@backingInt(effect)) catch @panic("out of memory");
            if (time) |nanoseconds| writer.writeInt(u64, nanoseconds, .little) catch @panic("out of memory");
            for (parts) |part| writeBytes(writer, part) catch @panic("out of memory");
        }
    };
}

fn writeBytes(writer: *Writer, bytes: []const u8) !void {
    try writer.writeInt(u32, @intCast(bytes.len), .little);
    try writer.writeAll(bytes);
}

fn checkTopic(topic: []const u8) void {
    const has_control = for (topic) |byte| {
        if (std.ascii.isControl(byte)) break true;
    } else false;
    if (topic.len > 0 and topic.len <= max_topic_bytes and !has_control and std.unicode.utf8ValidateSlice(topic)) return;
    const shown = std.zig.fmtString(topic[0..@min(topic.len, max_shown_bytes)]);
    std.debug.panic("\"{f}\" is not a valid topic: expected 1 to {d} bytes of UTF-8 without control characters", .{ shown, max_topic_bytes });
}
