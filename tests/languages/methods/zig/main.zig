const coracle = @import("coracle.zig");

/// A reminder service: emits a text as an event after a delay.
pub const Reminder = struct {
    rung: u64 = 0,

    pub const commands = .{ .remind, .forget, .greedy };
    pub const queries = .{.count};
    pub const timers = .{.ring};

    const Text = struct { text: []const u8 };

    pub fn remind(_: *Reminder, args: struct { text: []const u8, seconds: u32 }) void {
        coracle.cancel(.ring, .{ .text = args.text });
        coracle.after(.fromSeconds(args.seconds), .ring, .{ .text = args.text });
    }

    pub fn forget(_: *Reminder, args: Text) void {
        coracle.cancel(.ring, args);
    }

    /// Demonstrates undo: refusing the command reverts the change to `rung`.
    pub fn greedy(reminder: *Reminder) !void {
        reminder.rung += 100;
        return coracle.refuse("no", .{});
    }

    pub fn ring(reminder: *Reminder, args: Text) void {
        reminder.rung += 1;
        coracle.emit("rang", args.text);
    }

    pub fn count(reminder: *const Reminder) u64 {
        return reminder.rung;
    }
};
