"""A package whose name appears in no import statement, so the build leaves it out."""
