//! A shop that had the fields `items`, `visits: u64` and `price: u32`.

const std = @import("std");
const coracle = @import("coracle.zig");

pub const Shop = struct {
    stock: coracle.List([]const u8) = .{},
    price: []const u8 = "",

    /// The saved fields of both the old and the new version.
    const Saved = struct {
        items: ?coracle.List([]const u8) = null,
        stock: coracle.List([]const u8) = .{},
        visits: u64 = 0, // dropped
        price: std.json.Value,
    };

    pub fn jsonParse(allocator: std.mem.Allocator, source: anytype, options: std.json.ParseOptions) !Shop {
        const saved = try std.json.innerParse(Saved, allocator, source, options);
        return .{
            .stock = saved.items orelse saved.stock, // renamed
            .price = switch (saved.price) { // retyped
                .string => |text| text,
                .integer => |cents| try std.fmt.allocPrint(allocator, "{d}.{d:0>2}", .{ @abs(cents) / 100, @abs(cents) % 100 }),
                else => return error.UnexpectedToken,
            },
        };
    }

    pub fn apply(shop: *Shop, item: []const u8) !void {
        try shop.stock.list.append(coracle.gpa, try coracle.gpa.dupe(u8, item));
    }

    pub fn query(shop: *Shop, _: []const u8) ![]const u8 {
        return std.fmt.allocPrint(coracle.arena, "{d} at {s}", .{ shop.stock.list.items.len, shop.price });
    }
};
