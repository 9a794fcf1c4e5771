//! Values at the edges of JSON. A command says what to store.

const std = @import("std");
const coracle = @import("coracle.zig");

const Note = struct { mean: ??u8 };
const Shape = union(enum) { dot, line: [2]f32, pair: struct { u128, f64 } };
const shapes = [_]Shape{ .dot, .{ .line = .{ 0.1, 1.2345679e10 } }, .{ .pair = .{ 1 << 127, 1e300 } } };

pub const Edges = struct {
    ratio: f64 = 0,
    name: []const u8 = "",
    notes: coracle.List(Note) = .{},
    shapes: [3]Shape = @splat(.dot),
    any: std.json.Value = .null,
    jobs: std.json.ArrayHashMap(*u32) = .{},
    next: ?*u32 = null,

    pub fn apply(edges: *Edges, command: []const u8) !void {
        if (!std.mem.eql(u8, command, "unsavable")) {
            edges.* = .{ .ratio = -std.math.inf(f64), .name = "\xc3", .shapes = shapes, .any = .{ .float = 1 } };
            const job = try coracle.gpa.create(u32);
            job.* = 7;
            try edges.jobs.map.put(coracle.gpa, "a", job);
        }
        edges.notes.list.clearRetainingCapacity();
        edges.next = if (std.mem.eql(u8, command, "shared")) edges.jobs.map.get("a") else null;
        if (std.mem.eql(u8, command, "unsavable")) try edges.notes.list.append(coracle.gpa, .{ .mean = @as(?u8, null) });
    }

    pub fn query(edges: *Edges, _: struct { number: f64 }) bool {
        return std.math.isNegativeInf(edges.ratio) and std.mem.eql(u8, edges.name, "\xc3") and
            std.meta.eql(edges.shapes, shapes) and edges.any == .float and edges.jobs.map.get("a").?.* == 7;
    }
};
