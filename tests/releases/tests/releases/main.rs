//! The two promises: data keeps opening, and programs keep working.
