"""A package that is installed as editable, with a data file and a module that nothing imports at its top."""
