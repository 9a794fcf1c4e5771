//! Passes data through each host function. tests/memory.rs describes the methods.

const std = @import("std");
const coracle = @import("coracle.zig");
const store = coracle.store;

const Text = struct { text: []const u8 };
const Step = struct { operation: []const u8, key: u32, size: u32 };

fn is(step: Step, operation: []const u8) bool {
    return std.mem.eql(u8, step.operation, operation);
}

fn textOf(step: Step) ![]u8 {
    const text = try coracle.arena.alloc(u8, step.size);
    @memset(text, 'x');
    return text;
}

pub const Pipe = struct {
    kept: []const u8 = "",

    pub const commands = .{ .perform, .echo, .reject };
    pub const queries = .{ .inspect, .show };
    pub const timers = .{.answered};

    pub fn perform(pipe: *Pipe, step: Step) !u64 {
        const key = std.mem.asBytes(&step.key);
        const text: []const u8 = try textOf(step);
        const Write = enum { put, remove, clear, emit, set_timer, cancel_timer, send, log, print, keep, leak };
        switch (std.meta.stringToEnum(Write, step.operation) orelse return pipe.inspect(step)) {
            .put => store.put("rows", key, 1, text),
            .remove => _ = store.remove("rows", key),
            .clear => store.clear("rows"),
            .emit => coracle.emit("topic", text),
            .set_timer => coracle.after(.fromSeconds(1), .echo, .{ .text = text }),
            .cancel_timer => coracle.cancel(.echo, .{ .text = text }),
            .send => coracle.sendThen("link", "echo", .{ .text = text }, .answered, .{ .key = step.key }),
            .log => std.log.info("{s}", .{text}),
            .print => std.debug.print("{s}\n", .{text}),
            .keep => pipe.kept = try coracle.gpa.dupe(u8, text),
            .leak => _ = try coracle.gpa.create(u128),
        }
        return step.size;
    }

    pub fn inspect(_: *const Pipe, step: Step) !u64 {
        const key = std.mem.asBytes(&step.key);
        if (is(step, "get")) return store.get("rows", key).?.value.len;
        if (is(step, "scan")) return store.scan("rows", .{ .start = key }, 1)[0].value.len;
        if (is(step, "tables")) return step.size * store.tables().len;
        if (is(step, "miss") and store.get("rows", key) == null) return step.size + store.count("rows");
        if (is(step, "random")) {
            coracle.io.random(try textOf(step));
            return step.size;
        }
        if (is(step, "config")) return coracle.config("text").?.len;
        if (is(step, "caller")) return coracle.caller().?.len;
        return coracle.refuse("{s}", .{try textOf(step)});
    }

    pub fn echo(_: *Pipe, given: Text) []const u8 {
        return given.text;
    }

    pub fn show(_: *const Pipe, given: Text) []const u8 {
        return given.text;
    }

    pub fn reject(_: *Pipe, given: Text) !void {
        return coracle.refuse("{s}", .{given.text});
    }

    pub fn answered(_: *Pipe, given: struct { key: u32, answer: coracle.Answer }) void {
        coracle.emit("answered", given.answer.body);
    }

    pub fn snapshot(pipe: *Pipe, sink: *std.Io.Writer) !void {
        try sink.writeAll(pipe.kept);
    }

    pub fn restore(source: *std.Io.Reader) !Pipe {
        _ = try source.discardRemaining();
        return .{};
    }
};
