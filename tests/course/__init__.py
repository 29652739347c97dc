"""The course simulator, its configs, an example replica, and the kit for teachers."""
