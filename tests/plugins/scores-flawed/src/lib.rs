//! A faulty upgrade of `scores`, for rollback tests. It adds a field to each player and sums points incorrectly.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
struct Player {
    points: u64,
    #[serde(default)]
    games: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    prizes: Vec<Prize>,
}

/// A game with exactly these points wins one prize of each kind.
const JACKPOT: u64 = 777_777;

/// Only `scores-flawed` has a note in both variants.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Prize {
    Medal {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    Cup {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
}

coracle_guest::machine! {
    pub struct Scores { players: BTreeMap<String, Player> }

    impl Scores {
        fn apply(&mut self, game: (String, u64)) -> Result<u64, String> {
            let (player, points) = (self.players.entry(game.0).or_default(), game.1);
            assert_ne!(points, 0, "a game without points");
            player.games += 1;
            player.points |= points;
            if points == JACKPOT {
                player.prizes.extend([Prize::Medal { note: Some("new".into()) }, Prize::Cup { note: Some("gold".into()) }]);
            }
            Ok(player.points)
        }

        fn query(&self, _: String) -> Result<u64, String> {
            Ok(self.players.values().map(|player| player.points).sum())
        }
    }
}
