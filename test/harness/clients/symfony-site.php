<?php

// A Symfony application with the pages /, /log-in and /log-out. Each page shows the user's name, or "anonymous".
// A test copies this file into a project that has vendor/autoload.php and config/packages.

declare(strict_types=1);

use Symfony\Bundle\FrameworkBundle\FrameworkBundle;
use Symfony\Bundle\FrameworkBundle\Kernel\MicroKernelTrait;
use Symfony\Component\DependencyInjection\Loader\Configurator\ContainerConfigurator;
use Symfony\Component\HttpFoundation\Request;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\HttpKernel\Kernel;
use Symfony\Component\Routing\Loader\Configurator\RoutingConfigurator;

require 'Symfony/Bundle/FrameworkBundle/autoload.php';
require 'Symfony/Component/Yaml/autoload.php';
require __DIR__ . '/vendor/autoload.php';

final class Site extends Kernel
{
    use MicroKernelTrait;

    public function registerBundles(): iterable
    {
        yield new FrameworkBundle();
    }

    public function page(Request $request, string $action): Response
    {
        $session = $request->getSession();
        // The firewall of a real application does this. Without it, invalidate() deletes nothing in any store.
        $session->start();
        match ($action) {
            'log-in' => [$session->set('user', 'Ada'), $session->migrate(true)],
            'log-out' => $session->invalidate(),
            '' => null,
        };
        return new Response($session->get('user', 'anonymous'));
    }

    protected function configureContainer(ContainerConfigurator $container): void
    {
        // The settings of a new project.
        $session = ['handler_id' => null, 'storage_factory_id' => 'session.storage.factory.native'];
        $container->extension('framework', ['secret' => 'a secret', 'session' => $session]);
        $container->import('config/packages/*.yaml');
    }

    protected function configureRoutes(RoutingConfigurator $routes): void
    {
        $routes->add('page', '/{action}')->controller('kernel::page')->defaults(['action' => '']);
    }
}

(new Site('prod', false))->handle(Request::createFromGlobals())->send();
