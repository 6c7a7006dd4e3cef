"""The Python package: its types and its installation. `__main__` adds the tests of python/tests."""
