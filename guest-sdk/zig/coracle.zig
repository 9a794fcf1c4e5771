//! The Zig SDK of Coracle. The machine is the public struct in main.zig that has the functions `apply` and `query`. Its
//! fields are the state, and have default values.
//!
//! Commands, queries and replies may have any type that `std.json` supports; strings are not quoted. Returning an error
//! refuses a command and undoes its changes. Snapshots store the state as JSON, unless the machine defines
//! `snapshot(*Machine, *std.Io.Writer) !void` and `restore(*std.Io.Reader) !Machine`.
//! `pub const version = "1.0.0";` sets the plugin's version.
//!
//! Instead of `apply` and `query`, a machine may list named methods: `pub const commands = .{ .remind, .forget };`, and
//! likewise `queries` and `timers`. Clients cannot call timer methods. A method takes the machine and at most one
//! struct of arguments, and its result is JSON.
//!
//! If the machine defines `onStart`, the host calls it after creation, an upgrade or a restore. If the machine defines
//! `onMembers`, the host calls it with the initial `Members` and after each membership change.

const std = @import("std");
const json = @import("coracle_json.zig");
const schema = @import("coracle_schema.zig");
const store_use = @import("coracle_methods.zig").store_use;
const main = @import("main.zig");

const machine_name = for (std.meta.declarations(main)) |name| {
    if (@TypeOf(@field(main, name)) == type and std.meta.hasFn(@field(main, name), "apply")) break name;
} else for (std.meta.declarations(main)) |name| {
    if (@TypeOf(@field(main, name)) == type and schema.hasMethods(@field(main, name))) break name;
} else @compileError("main.zig has no public struct with a function `apply`, or with `pub const commands`");
const Machine = @field(main, machine_name);

const has_methods = !std.meta.hasFn(Machine, "apply");
const methods = if (has_methods)
    @import("coracle_methods.zig").Of(Machine, arena, reason)
else
    @compileError("timers, events and waiting need `pub const commands` in place of `apply`");

/// The allocator for the state.
pub const gpa = std.heap.wasm_allocator;

/// The allocator for replies and temporary data, which are freed after the call.
pub const arena = call_arena.allocator();
var call_arena: std.heap.ArenaAllocator = .init(gpa);

/// A command or query as raw bytes.
pub const Bytes = struct { bytes: []const u8 };

/// A list type for the state. Use it instead of std.ArrayList, which would write its capacity into the snapshot. For
/// maps, use std.json.ArrayHashMap.
pub const List = json.List;

/// Ordered tables of bytes, which the node keeps on disk.
pub const store = if (has_methods) @import("coracle_store.zig") else @compileError("tables need `pub const commands` in place of `apply`");

/// Returns an error that refuses the call with a formatted message. The changes of the command are undone.
pub fn refuse(comptime format: []const u8, arguments: anytype) error{Refused} {
    refusal = std.fmt.allocPrint(arena, format, arguments) catch @panic("out of memory");
    return error.Refused;
}
var refusal: []const u8 = undefined;

/// Return this value from a method to report "not yet". A waiting client retries after the next event on the topic.
pub fn wait(topic: []const u8) error{NotYet} {
    return methods.wait(topic);
}

/// Emits an event to clients that watch or wait for the topic, if the command succeeds. A topic is 1 to 256 bytes of
/// printable text.
pub fn emit(topic: []const u8, data: anytype) void {
    methods.emit(topic, data);
}

/// Calls a timer or command later: `after(.fromSeconds(30), .ring, .{ .text = text })`. Each call adds a timer. To
/// reschedule a timer, `cancel` it first.
pub fn after(delay: std.Io.Duration, comptime method: @EnumLiteral(), arguments: anytype) void {
    at(.fromNanoseconds(@max(delay.nanoseconds, 0) +| @as(i96, environment.time())), method, arguments);
}

/// Adds a timer for an absolute time.
pub fn at(time: std.Io.Timestamp, comptime method: @EnumLiteral(), arguments: anytype) void {
    methods.timer(std.math.lossyCast(u64, time.nanoseconds), method, arguments);
}

/// Removes all timers with this method and these arguments.
pub fn cancel(comptime method: @EnumLiteral(), arguments: anytype) void {
    methods.timer(null, method, arguments);
}

/// Sends a message that calls a method of the linked fsm or webhook, if the command succeeds:
/// `send("audit", "note", .{ .text = text })`.
pub fn send(link: []const u8, method: []const u8, arguments: anytype) void {
    methods.send(link, method, arguments, .none);
}

/// Sends a message and passes its answer to `callback`, which must be listed in `timers`. The callback's arguments are
/// the fields of `kept`, and `answer: coracle.Answer`.
pub fn sendThen(link: []const u8, method: []const u8, arguments: anytype, comptime callback: @EnumLiteral(), kept: anytype) void {
    methods.send(link, method, arguments, .all);
    methods.addCallback(callback, kept);
}

/// Sends a message like `sendThen`, but calls `callback` only if the outcome is not ok.
pub fn sendBounced(link: []const u8, method: []const u8, arguments: anytype, comptime callback: @EnumLiteral(), kept: anytype) void {
    methods.send(link, method, arguments, .bounced);
    methods.addCallback(callback, kept);
}

/// The answer to a message: `link`, `id`, `outcome`, `result`, `reason`, `status`, `body` and `truncated`.
pub const Answer = @import("coracle_methods.zig").Answer;

/// Returns the scheduled time of the running timer, or null in a client's call.
pub fn due() ?std.Io.Timestamp {
    return .fromNanoseconds(methods.due() orelse return null);
}

/// The argument of `onMembers`: the ids of the nodes that host the fsm, as of the log index `index`.
pub const Members = struct { index: u64, voters: []const u64, learners: []const u64, witnesses: []const u64 };

/// Returns the log index of the current command. The index never decreases, but commands in one batch share it.
pub fn index() u64 {
    return environment.index();
}

/// Returns a configuration value that was set when the fsm was created.
pub fn config(key: []const u8) ?[]const u8 {
    var value: Option = undefined;
    environment.config(key.ptr, key.len, &value);
    return value.get();
}

/// Returns the name of the caller's access token. A machine without named methods that uses this function receives its
/// commands one at a time, which is slower.
pub fn caller() ?[]const u8 {
    var name: Option = undefined;
    if (has_methods) positions.client(methods.position, &name) else callers.client(&name);
    return name.get();
}

/// Deprecated: the former name of `caller`.
pub const client = caller;

/// Provides time and random numbers that are the same on all replicas, and sends output to the node's log.
pub const io: std.Io = .{ .userdata = null, .vtable = &vtable };

const vtable = vtable: {
    var changed = std.Io.failing.vtable.*;
    changed.now = now;
    changed.random = random;
    changed.operate = operate;
    changed.lockStderr = lockStderr;
    changed.unlockStderr = unlockStderr;
    changed.swapCancelProtection = swapCancelProtection;
    break :vtable changed;
};

fn now(_: ?*anyopaque, _: std.Io.Clock) std.Io.Timestamp {
    return .fromNanoseconds(environment.time());
}

fn random(_: ?*anyopaque, buffer: []u8) void {
    var rest = buffer;
    while (rest.len > 0) {
        var bytes: Slice = undefined;
        environment.random(rest.len, &bytes);
        @memcpy(rest[0..bytes.len], bytes.get());
        rest = rest[bytes.len..];
    }
}

/// Buffers partial writes until a log line is complete.
var line: std.ArrayList(u8) = .empty;

fn operate(_: ?*anyopaque, operation: std.Io.Operation) std.Io.Cancelable!std.Io.Operation.Result {
    const write = switch (operation) {
        .file_write_streaming => |write| write,
        else => return std.Io.failing.vtable.operate(null, operation),
    };
    const before = line.items.len;
    line.appendSlice(gpa, write.header) catch @panic("out of memory");
    for (write.data[0 .. write.data.len - @intFromBool(write.splat == 0)]) |piece| {
        line.appendSlice(gpa, piece) catch @panic("out of memory");
    }
    const written = line.items.len - before;
    if (std.mem.endsWith(u8, line.items, "\n")) {
        node.write(2, line.items.ptr, line.items.len);
        line.clearRetainingCapacity();
    }
    return .{ .file_write_streaming = written };
}

var stderr: std.Io.File.Writer = .initStreaming(.stderr(), io, &.{});

fn lockStderr(_: ?*anyopaque, _: ?std.Io.Terminal.Mode) std.Io.Cancelable!std.Io.LockedStderr {
    return .{ .file_writer = &stderr, .terminal_mode = .no_color };
}

fn unlockStderr(_: ?*anyopaque) void {
    stderr.interface.flush() catch {};
    stderr.interface.buffer = &.{};
}

fn swapCancelProtection(_: ?*anyopaque, _: std.Io.CancelProtection) std.Io.CancelProtection {
    return .blocked;
}

// The standard library looks for these in the root of a program, which is this file.

pub const std_options_debug_io = io;
pub const std_options: std.Options = .{ .log_level = .debug, .logFn = log };

fn log(
    comptime level: std.log.Level,
    comptime scope: @EnumLiteral(),
    comptime format: []const u8,
    arguments: anytype,
) void {
    const begin = if (scope == .default) "" else @tagName(scope) ++ ": ";
    const text = std.fmt.allocPrint(arena, begin ++ format, arguments) catch return;
    node.write(switch (level) {
        .debug => 1,
        .info => 2,
        .warn => 3,
        .err => 4,
    }, text.ptr, text.len);
}

pub const panic = std.debug.FullPanic(struct {
    fn panic(text: []const u8, _: ?usize) noreturn {
        std.log.err("panic: {s}", .{text});
        @trap();
    }
}.panic);

// Bindings for wit/coracle-fsm.wit, in the canonical ABI of the component model.

const environment = struct {
    extern "coracle:fsm/environment@0.1.0" fn time() u64;
    extern "coracle:fsm/environment@0.1.0" fn index() u64;
    extern "coracle:fsm/environment@0.1.0" fn random(len: u32, bytes: *Slice) void;
    extern "coracle:fsm/environment@0.1.0" fn config(key: [*]const u8, len: usize, value: *Option) void;
};
const callers = struct {
    extern "coracle:fsm/caller@0.1.0" fn client(name: *Option) void;
};
const positions = struct {
    extern "coracle:fsm/methods@0.1.0" fn client(position: u32, name: *Option) void;
};
const version5 = struct {
    extern "coracle:fsm/version5@0.1.0" fn enable() void;
};
const node = struct {
    extern "coracle:fsm/log@0.1.0" fn write(level: u32, text: [*]const u8, len: usize) void;
};
const state = struct {
    extern "coracle:fsm/state@0.1.0" fn @"[method]sink.write"(sink: u32, chunk: [*]const u8, len: usize) void;
    extern "coracle:fsm/state@0.1.0" fn @"[method]source.read"(source: u32, max: u32, chunk: *Slice) void;
};

const Slice = extern struct {
    ptr: [*]const u8,
    len: usize,

    fn of(bytes: []const u8) Slice {
        return .{ .ptr = bytes.ptr, .len = bytes.len };
    }

    fn get(slice: Slice) []const u8 {
        return slice.ptr[0..slice.len];
    }
};

const Option = extern struct {
    some: bool,
    value: Slice,

    fn get(option: Option) ?[]const u8 {
        return if (option.some) option.value.get() else null;
    }
};

const Result = extern struct { refused: bool, value: Slice };

comptime {
    for (.{ "describe", "init", "apply", "query", "snapshot", "restore" }) |name| {
        @export(&@field(exports, name), .{ .name = "coracle:fsm/machine@0.1.0#" ++ name });
    }
    check(Machine, &.{});
}

/// Allocates memory for data from the host. This function must not call imports, so it cannot log a failure.
export fn cabi_realloc(_: usize, _: usize, alignment: usize, len: usize) [*]u8 {
    if (len == 0) return @ptrFromInt(alignment);
    const memory = if (store_use.is_asking) store_use.answers.allocator() else arena;
    return memory.rawAlloc(len, .fromByteUnits(alignment), 0) orelse @trap();
}

var machine: Machine = .{};

/// The reply buffer, which the host reads through `returned` after a call.
var out: std.Io.Writer.Allocating = .init(gpa);
var returned: extern union { description: [2]Slice, answers: Slice, result: Result } = undefined;

const exports = struct {
    fn describe() callconv(.c) *anyopaque {
        version5.enable();
        if (has_methods) methods.declare() catch @panic("out of memory");
        const version = if (@hasDecl(Machine, "version")) Machine.version else "0.1.0";
        const name = std.ascii.allocLowerString(arena, machine_name) catch unreachable;
        returned = .{ .description = .{ .of(name), .of(version) } };
        return &returned;
    }

    fn init() callconv(.c) *anyopaque {
        return finish({});
    }

    fn apply(frame: [*]const u8, len: usize) callconv(.c) *anyopaque {
        out.clearRetainingCapacity();
        if (has_methods) {
            methods.apply(&machine, frame[0..len], &out) catch |err| std.debug.panic("{t}", .{err});
        } else applyAll(frame[0..len]) catch unreachable;
        _ = call_arena.reset(.retain_capacity);
        returned = .{ .answers = .of(out.written()) };
        return &returned;
    }

    fn query(request: [*]const u8, len: usize) callconv(.c) *anyopaque {
        out.clearRetainingCapacity();
        defer _ = call_arena.reset(.retain_capacity);
        if (!has_methods) return finish(call(Machine.query, request[0..len]));
        return answer(methods.query(&machine, request[0..len], &out.writer) catch |err| std.debug.panic("{t}", .{err}));
    }

    fn snapshot(sink: u32) callconv(.c) *anyopaque {
        out.clearRetainingCapacity();
        return finish(save(sink));
    }

    fn restore(source: u32) callconv(.c) *anyopaque {
        return finish(load(source));
    }

    fn finish(result: anyerror!void) *anyopaque {
        return answer(isRefused(result));
    }

    fn answer(refused: bool) *anyopaque {
        returned = .{ .result = .{ .refused = refused, .value = .of(out.written()) } };
        return &returned;
    }
};

fn applyAll(frame: []const u8) !void {
    var commands: std.Io.Reader = .fixed(frame);
    const count = try commands.takeInt(u32, .little);
    try out.writer.writeInt(u32, count, .little);
    for (0..count) |_| {
        const command = try commands.take(try commands.takeInt(u32, .little));
        const begin = out.written().len;
        try out.writer.splatByteAll(0, 5);
        const refused = isRefused(call(Machine.apply, command));
        const outcome = out.written()[begin..];
        outcome[0] = @intFromBool(refused);
        std.mem.writeInt(u32, outcome[1..5], @intCast(outcome.len - 5), .little);
    }
}

/// Returns whether `result` is an error, and if so writes the error message as the reply.
fn isRefused(result: anyerror!void) bool {
    out.writer.writeAll(if (result) return false else |err| reason(err)) catch unreachable;
    return true;
}

fn reason(err: anyerror) []const u8 {
    return switch (err) {
        // The state may be partly modified. Panic, so that the host undoes the changes.
        error.OutOfMemory, error.WriteFailed => std.debug.panic("{t}", .{err}),
        error.Refused => refusal,
        else => @errorName(err),
    };
}

fn call(comptime function: anytype, input: []const u8) !void {
    const types = @typeInfo(@TypeOf(function)).@"fn".param_types;
    const arguments = if (types.len == 1) .{&machine} else .{ &machine, try decode(types[1].?, input) };
    // An inlined function would be missing from the stack trace of a panic.
    const result = @call(.never_inline, function, arguments);
    try encode(if (@typeInfo(@TypeOf(result)) == .error_union) try result else result);
}

fn decode(comptime T: type, input: []const u8) !T {
    if (T == Bytes) return .{ .bytes = input };
    if (!std.unicode.utf8ValidateSlice(input)) return refuse("malformed: not UTF-8", .{});
    // Return unquoted input unchanged, because std.json would also parse an array of numbers as a string.
    if (T == []const u8 and !std.mem.startsWith(u8, input, "\"")) return input;
    return json.readCommand(T, arena, input) catch |err| {
        // Do not retry numbers as strings, because the standard library would accept forms such as 1_000.
        if (@typeInfo(T) == .int or @typeInfo(T) == .float or err == error.InexactNumber) return malformed(T, err);
        return std.json.parseFromValueLeaky(T, arena, .{ .string = input }, .{}) catch malformed(T, err);
    };
}

fn malformed(comptime T: type, err: anyerror) error{Refused} {
    return refuse("malformed: {t}{f} where {s} is wanted", .{ err, json.path, @typeName(T) });
}

fn encode(value: anytype) !void {
    const T = @TypeOf(value);
    if (@typeInfo(T) == .optional) return if (value) |some| encode(some) else encode({});
    if (T == void) return out.writer.writeAll("null");
    if (T == []const u8 or T == []u8) return out.writer.writeAll(value);
    var answer: std.Io.Writer.Allocating = .init(arena);
    try json.writeAnswer(&answer.writer, value);
    const text = answer.written();
    const is_text = std.mem.startsWith(u8, text, "\"");
    try out.writer.writeAll(if (is_text) try std.json.parseFromSliceLeaky([]const u8, arena, text, .{}) else text);
}

// Snapshots. Only one snapshot is read or written at a time.

var handle: u32 = undefined;
var chunk_buffer: [65536]u8 = undefined;

fn save(sink: u32) !void {
    handle = sink;
    var writer: std.Io.Writer = .{ .vtable = &.{ .drain = drain }, .buffer = &chunk_buffer };
    if (@hasDecl(Machine, "snapshot")) {
        try machine.snapshot(&writer);
    } else if (try json.writeState(gpa, &writer, &machine)) |problem| {
        return refuse("the state cannot be saved{f}: {s}", .{ json.path, problem });
    }
    try writer.flush();
}

fn load(source: u32) !void {
    handle = source;
    var reader: std.Io.Reader = .{ .vtable = &.{ .stream = stream }, .buffer = &chunk_buffer, .seek = 0, .end = 0 };
    if (@hasDecl(Machine, "restore")) {
        machine = try Machine.restore(&reader);
        return;
    }
    var tokens: std.json.Reader = .init(arena, &reader);
    machine = json.readAll(Machine, .state, gpa, &tokens) catch |err| {
        _ = reader.discardRemaining() catch {};
        if (mark_seen == mark.len) {
            return refuse("the snapshot has type tags or shared objects, but the Zig SDK reads only plain JSON", .{});
        }
        // The host sets this key to find out which field a rollback must drop.
        if (config("coracle.unknown_field") != null) {
            if (err != error.UnknownField) json.path = .{};
            return refuse("{{\"unknown_field\":[{f}]}}", .{std.fmt.alt(json.path, .formatSteps)});
        }
        return refuse("the snapshot is incompatible: {t}{f}", .{ err, json.path });
    };
}

/// The marker that precedes or follows a state with tagged values, which this SDK cannot read. `mark_seen` counts the
/// bytes matched so far, and starts at 1 because no newline precedes a marker at the start.
const mark = "\n{\"~#state\":";
var mark_seen: usize = 1;

fn lookForMark(chunk: []const u8) void {
    var offset: usize = 0;
    while (offset < chunk.len and mark_seen < mark.len) : (offset += 1) {
        if (mark_seen == 0) offset = std.mem.findScalarPos(u8, chunk, offset, '\n') orelse return;
        mark_seen = if (chunk[offset] == mark[mark_seen]) mark_seen + 1 else @intFromBool(chunk[offset] == '\n');
    }
}

fn drain(writer: *std.Io.Writer, data: []const []const u8, splat: usize) std.Io.Writer.Error!usize {
    state.@"[method]sink.write"(handle, writer.buffer.ptr, writer.end);
    writer.end = 0;
    var written: usize = 0;
    for (data[0 .. data.len - @intFromBool(splat == 0)]) |piece| {
        state.@"[method]sink.write"(handle, piece.ptr, piece.len);
        written += piece.len;
    }
    return written;
}

fn stream(_: *std.Io.Reader, writer: *std.Io.Writer, limit: std.Io.Limit) std.Io.Reader.StreamError!usize {
    var chunk: Slice = undefined;
    state.@"[method]source.read"(handle, limit.minInt(chunk_buffer.len), &chunk);
    defer arena.free(chunk.get());
    if (chunk.len == 0) return error.EndOfStream;
    lookForMark(chunk.get());
    try writer.writeAll(chunk.get());
    return chunk.len;
}

/// Rejects at compile time a state that contains a std.ArrayList, whose capacity would be wrong after a restore.
fn check(comptime T: type, comptime seen: []const type) void {
    for (seen) |known| if (T == known) return;
    const more = seen ++ .{T};
    switch (@typeInfo(T)) {
        .optional => |info| check(info.child, more),
        .array => |info| check(info.child, more),
        .pointer => |info| check(info.child, more),
        .@"union" => |info| for (info.field_types) |F| check(F, more),
        .@"struct" => |info| {
            if (@hasField(T, "items") and T == std.ArrayList(std.meta.Elem(@FieldType(T, "items")))) {
                @compileError("use coracle.List: a snapshot cannot restore the capacity of a std.ArrayList");
            }
            if (!std.meta.hasFn(T, "jsonStringify")) for (info.field_types) |F| check(F, more);
        },
        else => {},
    }
}
