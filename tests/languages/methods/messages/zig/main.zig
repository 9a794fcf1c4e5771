const std = @import("std");
const coracle = @import("coracle.zig");

/// Transfers money to the fsm behind its link `savings`.
pub const Bank = struct {
    accounts: std.json.ArrayHashMap(u64) = .{},

    pub const commands = .{ .open, .deposit, .transfer };
    pub const queries = .{ .balance, .total };
    pub const timers = .{.refund};

    pub fn open(bank: *Bank, args: struct { id: []const u8 }) !void {
        if (bank.accounts.map.contains(args.id)) return;
        try bank.accounts.map.put(coracle.gpa, try coracle.gpa.dupe(u8, args.id), 0);
    }

    pub fn deposit(bank: *Bank, args: struct { id: []const u8, amount: u32 }) !u64 {
        const money = try bank.account(args.id);
        money.* += args.amount;
        return money.*;
    }

    pub fn transfer(bank: *Bank, args: struct { source: []const u8, target: []const u8, amount: u32 }) !void {
        const money = try bank.account(args.source);
        if (money.* < args.amount) return coracle.refuse("not enough money", .{});
        money.* -= args.amount;
        const message = .{ .id = args.target, .amount = args.amount };
        coracle.sendBounced("savings", "deposit", message, .refund, .{ .source = args.source, .amount = args.amount });
    }

    pub fn refund(bank: *Bank, args: struct { source: []const u8, amount: u32, answer: coracle.Answer }) !void {
        if (args.answer.outcome != .unknown) (try bank.account(args.source)).* += args.amount;
    }

    pub fn balance(bank: *const Bank, args: struct { id: []const u8 }) !u64 {
        return (try bank.account(args.id)).*;
    }

    pub fn total(bank: *const Bank) u64 {
        var sum: u64 = 0;
        for (bank.accounts.map.values()) |money| sum += money;
        return sum;
    }

    fn account(bank: *const Bank, id: []const u8) !*u64 {
        return bank.accounts.map.getPtr(id) orelse coracle.refuse("no such account", .{});
    }
};
