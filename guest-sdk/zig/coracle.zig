//! The Zig SDK of Coracle. The machine is the public struct in main.zig that has the functions `apply` and `query`. Its
//! fields are the state, and have default values.
//!
//! Commands, queries and answers may have any type that `std.json` knows; text has no quotes. An error refuses a
//! command, except that the host undoes it if there is no memory left. The state goes into snapshots as JSON, unless the
//! machine has `snapshot(*Machine, *std.Io.Writer) !void` and `restore(*std.Io.Reader) !Machine`. Its version is
//! `pub const version = "1.0.0";`.
//!
//! In place of `apply` and `query` it may list named methods: `pub const commands = .{ .remind, .forget };`, and likewise
//! `queries` and `timers`, which no client can call. A method takes the machine and at most one struct of arguments, and
//! its result is JSON. An error undoes it, which `pub const checks_first = .{.forget};` spares those that change nothing
//! before they fail. The host calls `onStart` after the creation, an upgrade and a restore, and `onMembers` with the
//! `Members` at first and after each change, if the machine has them.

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

/// Memory for the state.
pub const gpa = std.heap.wasm_allocator;

/// Memory for an answer, which is free again after the call.
pub const arena = call_arena.allocator();
var call_arena: std.heap.ArenaAllocator = .init(gpa);

/// A command or a query that is neither text nor JSON.
pub const Bytes = struct { bytes: []const u8 };

/// A list in the state, as std.json.ArrayHashMap is a map. A std.ArrayList would write its capacity into the snapshot.
pub const List = json.List;

/// Ordered tables of bytes, which the node keeps on disk.
pub const store = if (has_methods) @import("coracle_store.zig") else @compileError("tables need `pub const commands` in place of `apply`");

/// An error that says more than its name. A named method is undone; what `apply` has changed before stays changed.
pub fn refuse(comptime format: []const u8, arguments: anytype) error{Refused} {
    refusal = std.fmt.allocPrint(arena, format, arguments) catch @panic("out of memory");
    return error.Refused;
}
var refusal: []const u8 = undefined;

/// An error that says "not yet". A client that waits tries the command again after an event on the topic.
pub fn wait(topic: []const u8) error{NotYet} {
    return methods.wait(topic);
}

/// Tells those who watch or wait for the topic, if the command succeeds. A topic is 1 to 256 bytes of printable text.
pub fn emit(topic: []const u8, data: anytype) void {
    methods.emit(topic, data);
}

/// Calls a timer or command later: `after(.fromSeconds(30), .ring, .{ .text = text })`. A timer with the same method and
/// arguments is moved.
pub fn after(delay: std.Io.Duration, comptime method: @EnumLiteral(), arguments: anytype) void {
    at(.fromNanoseconds(@max(delay.nanoseconds, 0) +| @as(i96, environment.time())), method, arguments);
}

/// Sets a timer as `after` does, for a time.
pub fn at(time: std.Io.Timestamp, comptime method: @EnumLiteral(), arguments: anytype) void {
    methods.timer(std.math.lossyCast(u64, time.nanoseconds), method, arguments);
}

/// Removes the timer with this method and these arguments, if there is one.
pub fn cancel(comptime method: @EnumLiteral(), arguments: anytype) void {
    methods.timer(null, method, arguments);
}

/// Calls a method of the fsm or hook that a link leads to, if the command succeeds: `send("audit", "note", .{ .text = text })`.
pub fn send(link: []const u8, method: []const u8, arguments: anytype) void {
    methods.send(link, method, arguments, .none);
}

/// Sends as `send` does, and one of the `timers` takes the answer. Its arguments are `kept`, and `answer: coracle.Answer`.
pub fn sendThen(link: []const u8, method: []const u8, arguments: anytype, comptime callback: @EnumLiteral(), kept: anytype) void {
    methods.send(link, method, arguments, .all);
    methods.addCallback(callback, kept);
}

/// Sends as `sendThen` does, but the callback takes only an answer that is not ok.
pub fn sendBounced(link: []const u8, method: []const u8, arguments: anytype, comptime callback: @EnumLiteral(), kept: anytype) void {
    methods.send(link, method, arguments, .bounced);
    methods.addCallback(callback, kept);
}

/// What the sender is told of a message: `link`, `id`, `outcome`, `result`, `reason`, `status`, `body` and `truncated`.
pub const Answer = @import("coracle_methods.zig").Answer;

/// The time that the running timer was set for. Null if a client calls.
pub fn due() ?std.Io.Timestamp {
    return .fromNanoseconds(methods.due() orelse return null);
}

/// What `onMembers` gets: the ids of the nodes that have the machine, as of this log index.
pub const Members = struct { index: u64, voters: []const u64, learners: []const u64, witnesses: []const u64 };

/// The log index of the command. It never falls, but commands that came together have the same.
pub fn index() u64 {
    return environment.index();
}

/// A setting that was given when the machine was created.
pub fn config(key: []const u8) ?[]const u8 {
    var value: Option = undefined;
    environment.config(key.ptr, key.len, &value);
    return value.get();
}

/// The name of the caller's access token. An `apply` that asks gets its commands one by one, which takes longer.
pub fn caller() ?[]const u8 {
    var name: Option = undefined;
    if (has_methods) positions.client(methods.position, &name) else callers.client(&name);
    return name.get();
}

/// Deprecated: the former name of `caller`.
pub const client = caller;

/// Time and random numbers, which are the same on all replicas, and output, which goes to the log of the node.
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

/// Text is printed in pieces, but the log wants lines.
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

// The contract, wit/coracle-fsm.wit, as the core module of a component sees it.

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

/// Where the host puts what it passes. No import may be called here, so nothing can be said in the log.
export fn cabi_realloc(_: usize, _: usize, alignment: usize, len: usize) [*]u8 {
    if (len == 0) return @ptrFromInt(alignment);
    const memory = if (store_use.is_asking) store_use.answers.allocator() else arena;
    return memory.rawAlloc(len, .fromByteUnits(alignment), 0) orelse @trap();
}

var machine: Machine = .{};

/// The answers, and where the host finds them after a call.
var out: std.Io.Writer.Allocating = .init(gpa);
var returned: extern union { description: [2]Slice, answers: Slice, result: Result } = undefined;

const exports = struct {
    fn describe() callconv(.c) *anyopaque {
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
            methods.apply(&machine, frame[0..len], &out) catch |why| std.debug.panic("{t}", .{why});
        } else applyAll(frame[0..len]) catch unreachable;
        _ = call_arena.reset(.retain_capacity);
        returned = .{ .answers = .of(out.written()) };
        return &returned;
    }

    fn query(request: [*]const u8, len: usize) callconv(.c) *anyopaque {
        out.clearRetainingCapacity();
        defer _ = call_arena.reset(.retain_capacity);
        if (!has_methods) return finish(call(Machine.query, request[0..len]));
        return answer(methods.query(&machine, request[0..len], &out.writer) catch |why| std.debug.panic("{t}", .{why}));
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

/// If it is an error, its text is the answer.
fn isRefused(result: anyerror!void) bool {
    out.writer.writeAll(if (result) return false else |why| reason(why)) catch unreachable;
    return true;
}

fn reason(why: anyerror) []const u8 {
    return switch (why) {
        // The state may be changed by half, which a panic undoes.
        error.OutOfMemory, error.WriteFailed => std.debug.panic("{t}", .{why}),
        error.Refused => refusal,
        else => @errorName(why),
    };
}

fn call(comptime function: anytype, input: []const u8) !void {
    const types = @typeInfo(@TypeOf(function)).@"fn".param_types;
    const arguments = if (types.len == 1) .{&machine} else .{ &machine, try decode(types[1].?, input) };
    // What is inlined has no name in the trace of a panic.
    const result = @call(.never_inline, function, arguments);
    try encode(if (@typeInfo(@TypeOf(result)) == .error_union) try result else result);
}

fn decode(comptime T: type, input: []const u8) !T {
    if (T == Bytes) return .{ .bytes = input };
    if (!std.unicode.utf8ValidateSlice(input)) return refuse("malformed: not UTF-8", .{});
    // A list of numbers would fit as well.
    if (T == []const u8 and !std.mem.startsWith(u8, input, "\"")) return input;
    return json.readCommand(T, arena, input) catch |why| {
        // The standard library would read 1_000 from a text.
        if (@typeInfo(T) == .int or @typeInfo(T) == .float or why == error.InexactNumber) return malformed(T, why);
        return std.json.parseFromValueLeaky(T, arena, .{ .string = input }, .{}) catch malformed(T, why);
    };
}

fn malformed(comptime T: type, why: anyerror) error{Refused} {
    return refuse("malformed: {t}{f} where {s} is wanted", .{ why, json.path, @typeName(T) });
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

// Snapshots. There is one at a time.

var handle: u32 = undefined;
var chunk_buffer: [65536]u8 = undefined;

fn save(sink: u32) !void {
    handle = sink;
    var writer: std.Io.Writer = .{ .vtable = &.{ .drain = drain }, .buffer = &chunk_buffer };
    if (@hasDecl(Machine, "snapshot")) {
        try machine.snapshot(&writer);
    } else if (try json.writeState(gpa, &writer, &machine)) |flaw| {
        return refuse("the state cannot be saved{f}: {s}", .{ json.path, flaw });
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
    machine = json.readAll(Machine, .state, gpa, &tokens) catch |why| {
        _ = reader.discardRemaining() catch {};
        if (mark_seen == mark.len) {
            return refuse("the snapshot is a marked state, with values that plain JSON does not have: Zig reads only plain states", .{});
        }
        // The host asks so for the field that a rollback must drop.
        if (config("coracle.unknown_field") != null) {
            if (why != error.UnknownField) json.path = .{};
            return refuse("{{\"unknown_field\":[{f}]}}", .{std.fmt.alt(json.path, .formatSteps)});
        }
        return refuse("the snapshot is another one: {t}{f}", .{ why, json.path });
    };
}

/// What says of a state that it has tags, before or behind it; and how much of that has just been read.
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

/// Refuses to compile a state that would come back from a snapshot with a wrong capacity.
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
