"""The settings and the plugin with which ``setup.py`` runs mypyc."""
