const coracle = @import("coracle.zig");
const store = coracle.store;

/// Keeps at most three notes in a table.
pub const Notes = struct {
    pub const commands = .{ .put, .forget, .clear };
    pub const queries = .{ .get, .before, .rows };

    const Key = struct { key: []const u8 };

    /// Stores a note. If the table then has too many rows, refusing the command undoes the write.
    pub fn put(_: *Notes, args: struct { key: []const u8, text: []const u8 }) !void {
        store.put("notes", args.key, 1, args.text);
        if (store.count("notes") > 3) return coracle.refuse("full", .{});
    }

    pub fn forget(_: *Notes, args: Key) bool {
        return store.remove("notes", args.key);
    }

    pub fn clear(_: *Notes) void {
        store.clear("notes");
    }

    pub fn get(_: *const Notes, args: Key) ![]const u8 {
        const row = store.get("notes", args.key) orelse return coracle.refuse("no such note", .{});
        return row.value;
    }

    pub fn before(_: *const Notes, args: Key) ![]const []const u8 {
        const found = store.scan("notes", .{ .end = args.key, .reverse = true }, 2);
        const keys = try coracle.arena.alloc([]const u8, found.len);
        for (keys, found) |*key, row| key.* = row.key;
        return keys;
    }

    pub fn rows(_: *const Notes) u64 {
        var sum: u64 = 0;
        for (store.tables()) |count| sum += if (count.version == 1) count.rows else 0;
        return sum;
    }
};
