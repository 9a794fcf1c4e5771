const coracle = @import("coracle.zig");

const minute = 60;

/// Sets a timer without the arguments that have defaults, and cancels it with them.
pub const Snooze = struct {
    rung: u64 = 0,

    pub const commands = .{ .set, .stop };
    pub const timers = .{.ring};

    pub fn set(_: *Snooze) void {
        coracle.after(.fromSeconds(10), .ring, .{});
        coracle.after(.fromSeconds(20), .ring, .{ .tone = "loud" });
    }

    pub fn stop(_: *Snooze) void {
        coracle.cancel(.ring, .{ .tone = "soft", .seconds = 300, .note = null });
    }

    pub fn ring(snooze: *Snooze, args: struct { tone: enum { soft, loud } = .soft, seconds: u32 = 5 * minute, note: ?[]const u8 = null }) void {
        snooze.rung += 1;
        coracle.emit("rang", if (args.tone == .loud and args.seconds == 300) "loud 300" else "another");
    }
};
