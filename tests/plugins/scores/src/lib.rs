//! Sums the points of each player. Rollback tests return to this plugin from `scores-flawed`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
struct Player {
    points: u64,
}

coracle_guest::machine! {
    pub struct Scores { players: BTreeMap<String, Player> }

    impl Scores {
        fn apply(&mut self, game: (String, u64)) -> Result<u64, String> {
            let (player, points) = (self.players.entry(game.0).or_default(), game.1);
            player.points += points;
            Ok(player.points)
        }

        fn query(&self, _: String) -> Result<u64, String> {
            Ok(self.players.values().map(|player| player.points).sum())
        }
    }
}
