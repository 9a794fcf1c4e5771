//! Ordered key-value tables of bytes, which the node stores on disk. Only machines with named methods can use them.
//!
//! A table exists as long as it has rows. A write traps if it occurs in a query, or if the key or value exceeds the
//! maximum size below. Returned data is freed after the method ends, and may be used in the method's result.

const std = @import("std");
const use = @import("coracle_methods.zig").store_use;

pub const max_key_bytes = 1 << 10;
pub const max_value_bytes = 1 << 20;

/// The size at which the host ends one page of scan results.
const max_scan_bytes = 1 << 20;

/// A table row. The plugin chooses `version` to identify the format of the value.
pub const Row = struct { key: []const u8, version: u32, value: []const u8 };

/// A key range from `start` (inclusive) to `end` (exclusive). An empty `end` means no upper bound.
pub const Range = struct { start: []const u8 = "", end: []const u8 = "", reverse: bool = false };

/// The number of rows in a table that have a given version.
pub const Count = struct { table: []const u8, version: u32, rows: u64 };

/// Returns the row with this key, or null.
pub fn get(table: []const u8, key: []const u8) ?Row {
    var answer = callHost(host.get, .{ table.ptr, table.len, key.ptr, key.len });
    if (answer.len == 0) return null;
    const version = answer.number(u32);
    return .{ .key = key, .version = version, .value = answer.take(answer.len) };
}

/// Adds or replaces a row.
pub fn put(table: []const u8, key: []const u8, version: u32, value: []const u8) void {
    host.put(table.ptr, table.len, key.ptr, key.len, version, value.ptr, value.len);
}

/// Deletes a row, and returns whether the row existed.
pub fn remove(table: []const u8, key: []const u8) bool {
    return host.remove(table.ptr, table.len, key.ptr, key.len);
}

/// Returns up to `limit` rows. Fewer rows are returned only at the end of the range.
pub fn scan(table: []const u8, range: Range, limit: u32) []const Row {
    var rows: std.ArrayList(Row) = .empty;
    var start, var end = .{ range.start, range.end };
    while (rows.items.len < limit) {
        var page = callHost(host.scan, .{ table.ptr, table.len, start.ptr, start.len, end.ptr, end.len, range.reverse, limit - rows.items.len });
        const is_last = page.len < max_scan_bytes;
        while (page.len > 0) {
            rows.append(memory, .{ .key = page.sized(), .version = page.number(u32), .value = page.sized() }) catch @panic("out of memory");
        }
        if (is_last) break;
        const last = rows.items[rows.items.len - 1].key;
        // A reverse scan stops at the empty key: no key is smaller, and an empty `end` would mean no upper bound.
        if (range.reverse and last.len == 0) break;
        if (range.reverse) end = last else start = std.mem.concat(memory, u8, &.{ last, "\x00" }) catch @panic("out of memory");
    }
    return rows.items;
}

/// Returns the number of rows in the table.
pub fn count(table: []const u8) u64 {
    return host.count(table.ptr, table.len);
}

/// Deletes all rows of the table.
pub fn clear(table: []const u8) void {
    host.clear(table.ptr, table.len);
}

/// Lists each table once for each version that its rows have.
pub fn tables() []const Count {
    var counts: std.ArrayList(Count) = .empty;
    var answer = callHost(host.tables, .{});
    while (answer.len > 0) {
        const table = answer.sized();
        for (0..answer.number(u32)) |_| {
            counts.append(memory, .{ .table = table, .version = answer.number(u32), .rows = answer.number(u64) }) catch @panic("out of memory");
        }
    }
    return counts.items;
}

const memory = use.answers.allocator();

fn callHost(comptime function: anytype, arguments: anytype) Answer {
    var answer: Answer = undefined;
    use.is_asking = true;
    defer use.is_asking = false;
    @call(.auto, function, arguments ++ .{&answer});
    return answer;
}

/// The unread part of a response from the host.
const Answer = extern struct {
    ptr: [*]const u8,
    len: usize,

    fn take(answer: *Answer, len: usize) []const u8 {
        const taken = answer.ptr[0..len];
        answer.ptr += len;
        answer.len -= len;
        return taken;
    }

    fn number(answer: *Answer, comptime T: type) T {
        return std.mem.readInt(T, answer.take(@sizeOf(T))[0..@sizeOf(T)], .little);
    }

    fn sized(answer: *Answer) []const u8 {
        return answer.take(answer.number(u32));
    }
};

const host = struct {
    extern "coracle:fsm/store@0.1.0" fn get([*]const u8, usize, [*]const u8, usize, *Answer) void;
    extern "coracle:fsm/store@0.1.0" fn put([*]const u8, usize, [*]const u8, usize, u32, [*]const u8, usize) void;
    extern "coracle:fsm/store@0.1.0" fn remove([*]const u8, usize, [*]const u8, usize) bool;
    extern "coracle:fsm/store@0.1.0" fn scan([*]const u8, usize, [*]const u8, usize, [*]const u8, usize, bool, u32, *Answer) void;
    extern "coracle:fsm/store@0.1.0" fn count([*]const u8, usize) u64;
    extern "coracle:fsm/store@0.1.0" fn clear([*]const u8, usize) void;
    extern "coracle:fsm/store@0.1.0" fn tables(*Answer) void;
};
